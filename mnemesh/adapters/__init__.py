"""Memories, stores and retrievers for agent frameworks, built on the node client."""
