"""The part of a context that belongs to no user and no chat: documents, records and notes."""
