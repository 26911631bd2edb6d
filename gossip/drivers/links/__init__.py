"""Links between nodes: TLS, handshakes, dials, relays and the queues of one link."""
