"""What sharing costs on real nodes, and how long it takes."""
