"""The parts of the plugins for Hermes and LiteLLM that need neither program.

A *host* is a finished program that gets its memory through a plugin. The plugin for OpenClaw is in
ops/typescript, and takes its tools and patterns from here.
"""
