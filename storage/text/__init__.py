"""Reads texts: their words, sentences, dates and statements. No IO.

`languages` and `lexicon` list the words that the rules know. `terms` makes the search terms of a
text, and `question` reads a query. `statement` parses a stored text for the rules in `compare`.
"""
