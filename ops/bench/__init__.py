"""Benchmarks, each compared with a baseline on the same data in the same run."""
