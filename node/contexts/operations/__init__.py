"""The operations that return contexts and profiles."""
