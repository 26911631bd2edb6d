"""Recall: from a query to ranked hits. `recall.py` has the pipeline."""
