"""The process of a node, from its start to its stop: active, standby or reader."""
