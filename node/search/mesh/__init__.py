"""Recalls across the mesh, and the local searches that answer queries from peers."""
