"""Periodic background workers, and the offline re-embedding of a stopped node."""
