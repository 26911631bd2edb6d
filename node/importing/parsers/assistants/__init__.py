"""Readers of AI assistant exports: a list or tree of messages per conversation."""
