"""Readers and standbys: processes that follow the rows, and the side of the active node."""
