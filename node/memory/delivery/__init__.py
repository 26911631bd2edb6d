"""Delivery of new memories to the agents of this node, and the feeds that they read."""
