"""Follows the guides of the plugins with the real programs, a scripted model and two people."""
