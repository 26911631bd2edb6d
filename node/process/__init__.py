"""What any process of a node needs: its workspace, its role, signals and periodic work."""
