"""Real nodes on hosts that are network namespaces, for tests."""
