"""The optional language model: extraction, consolidation and summaries, all as proposals."""
