"""Keeps the hot graph and the cold index in step with the rows of the database."""
