"""The one-time steps that bring a workspace of an earlier release up to date; see `steps.py`."""
