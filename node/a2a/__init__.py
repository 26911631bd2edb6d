"""Tasks for third-party agents, over the Agent2Agent (A2A) protocol."""
