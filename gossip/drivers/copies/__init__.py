"""Copies of shared memories: how they are signed, sent, checked, stored and repaired."""
