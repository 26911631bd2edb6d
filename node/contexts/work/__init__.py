"""The sources of a context that tell about work: runs of teams, and sessions in a repository."""
