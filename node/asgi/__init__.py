"""The application that joins the HTTP API, MCP and A2A, and the server that runs it."""
