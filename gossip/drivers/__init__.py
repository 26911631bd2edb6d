"""The IO side of gossip: runs the state machines of `gossip/cores` on sockets and the database."""
