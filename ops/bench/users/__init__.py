"""`ops/dev bench users`: recalls and erasures on a node with many users."""
