"""The in-memory full-text index of the memories in the vector index (`storage/hot`)."""
