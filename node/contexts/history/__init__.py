"""The sources of a context that tell about a person: their chats, notes and profile."""
