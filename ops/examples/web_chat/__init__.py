"""A web chat that remembers each of its users, for any OpenAI-compatible model."""
