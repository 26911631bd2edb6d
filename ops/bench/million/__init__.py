"""`ops/dev bench million`: one node as it grows to 1,000,000 memories."""
