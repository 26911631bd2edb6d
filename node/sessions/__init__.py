"""Stores conversations as they happen: their turns, sessions and summaries."""
