"""The state of the node itself: its keys, tokens and processes, and its database server."""
