"""What the node knows about imported memories, so that an import can be repeated."""
