"""`ops/dev bench million`: one node as it grows to 100,000, 300,000 and 1,000,000 memories."""
