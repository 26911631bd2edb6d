"""Watches all parts of a running node: finds its problems and samples its metrics."""
