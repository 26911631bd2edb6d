"""Keeps the knowledge graph in step with the memories that it was derived from."""
