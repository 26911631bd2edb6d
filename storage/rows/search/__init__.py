"""What the indexes read to follow the memories, and the searches that PostgreSQL runs."""
