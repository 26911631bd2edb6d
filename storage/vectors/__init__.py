"""Indexes of vectors, flat or linked, and the loops that compare vectors."""
