"""Runs a part of a test: `python THIS WORKSPACE AGENT FIRST MODULE:FUNCTION [ARGUMENT ...]`.

Adapters patch a framework once in a process, so whatever depends on that moment needs a new one.
"""

import sys
from importlib.machinery import SourceFileLoader
from pkgutil import resolve_name

import mnemesh


def rename_in_crewai():
    """Import CrewAI as if a release had renamed each private method that the adapter wraps."""
    names = [
        *(b"_save_to_memory", b"_save_kickoff_to_memory"),
        *(b"_retrieve_memory_context", b"_prepare_kickoff", b"_inject_memory_context"),
    ]
    get_code = SourceFileLoader.get_code

    def get_renamed_code(loader, module):
        source = loader.get_data(loader.path) if module.startswith("crewai.") else b""
        if not any(name in source for name in names):
            return get_code(loader, module)
        for name in names:
            source = source.replace(name, name + b"_again")
        return loader.source_to_code(source, loader.path)

    SourceFileLoader.get_code = get_renamed_code


if __name__ == "__main__":
    workspace, agent, first, function, *arguments = sys.argv[1:]
    if first:
        globals()[first]()
    with mnemesh.BlockingClient(workspace, agent=agent) as client:
        resolve_name(function)(client, *arguments)
