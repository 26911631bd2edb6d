"""What agents do with memories: remember, list, delete, forget, recover."""
