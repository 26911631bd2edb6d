"""Distributed search: querying the members of a project, and answering their queries."""
