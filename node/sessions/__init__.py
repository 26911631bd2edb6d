"""Sessions: conversations as they happen, and the context for their prompts."""
