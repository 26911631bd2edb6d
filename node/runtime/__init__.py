"""Opens a node: composes its parts, and repairs what a crash or a failover has left."""
