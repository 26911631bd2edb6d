"""Memories with their history and corrections, the items, and the sessions that they belong to."""
