"""Text to unit vectors: `embedder` defines the interface, `choose` builds the configured one."""
