"""The full-text index: which rows have a search term, and how much it weighs."""
