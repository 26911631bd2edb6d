"""`ops/dev soak`: a chat service that runs for long, with every answer checked."""
