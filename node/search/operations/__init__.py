"""The operations of search."""
