"""Small development tools, and the texts that tests, runs and benchmarks share."""
