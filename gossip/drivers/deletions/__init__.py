"""How deletions and erasures reach members, and the quarantine of a node that may lack some."""
