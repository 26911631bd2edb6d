"""Reads the files of `mnemesh import` into items; `node.cli.importing` sends them to a node."""
