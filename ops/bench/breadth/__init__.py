"""The cost of every feature, at a usual size and at ten times that."""
