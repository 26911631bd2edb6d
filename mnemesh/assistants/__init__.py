"""What the hook, transcript imports and the MCP server know about Claude Code and Codex.

The hook imports these modules before each prompt, so they use only the cheapest parts of the
standard library.
"""
