"""The cold index: codes and words of all memories, in memory-mapped segment files."""
