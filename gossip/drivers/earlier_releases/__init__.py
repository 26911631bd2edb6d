"""The ways of sharing and repair that only peers of earlier releases need.

A link's session chooses them by the features in the peer's hello. The main path does not use them.
"""
