"""`ops/dev bench chat`: the loop of a chat service, next to one written by hand on pgvector."""
