"""The real Claude Code and Codex, with the hooks of mnemesh and a scripted model."""
