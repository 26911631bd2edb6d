"""Projects and their members, and what this node shares with them or owes them."""
