"""The API of sessions and of the context for a prompt."""
