"""The calls that `bench breadth` times, by subject."""
