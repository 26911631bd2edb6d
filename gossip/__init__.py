"""Gossip between nodes: replicates shared memories and propagates their deletions."""
