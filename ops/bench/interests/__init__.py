"""What agents hear and what members hold, against the labels of public texts."""
