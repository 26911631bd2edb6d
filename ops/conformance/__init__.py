"""Runs the upstream conformance tests of protocols and frameworks against a real node."""
