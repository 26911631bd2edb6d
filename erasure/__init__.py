"""Certified erasure of agents and projects, tombstones of single memories, and their ledger.

The ledger is a node's append-only audit log.
"""
