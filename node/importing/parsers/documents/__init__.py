"""Readers of PDF, Office and EPUB files. Their libraries are in the `documents` extra."""
