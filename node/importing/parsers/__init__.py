"""Parsers for `mnemesh import`, one module per format; `formats.py` lists them.

A parser turns a file into pieces. Whatever it guesses or leaves out, it reports with
`SourceFile.note`. Fields are mapped only in `record.py`, and times parsed only in `times.py`.
"""
