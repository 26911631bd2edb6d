"""Memories that take the place of others: corrections and replacements."""
