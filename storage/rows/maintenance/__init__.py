"""Bulk changes of rows: retention, re-embedding, and repair after a wrong clock."""
