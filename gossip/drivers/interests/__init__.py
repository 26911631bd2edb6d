"""What each member wants to receive."""
