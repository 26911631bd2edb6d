"""Standing statements: what people say about themselves, and how they want to be answered."""
