"""The path of a new memory, from its draft to its commit."""
