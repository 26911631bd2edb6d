"""`ops/dev bench gossip`: the cost and reach of gossip, simulated and on real nodes."""
