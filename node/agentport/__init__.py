"""The server of the agent port, a binary protocol for agents: listener, sessions, subscriptions."""
