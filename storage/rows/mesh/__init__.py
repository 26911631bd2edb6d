"""Queries on the memories shared with the members of a project, and on agents' interests."""
