"""The operations on sessions and their turns."""
