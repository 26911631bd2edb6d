"""Chooses what a model should know for a prompt; `callers.py` says what each caller gets."""
