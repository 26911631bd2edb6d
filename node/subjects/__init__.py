"""Data subject searches: the data held about a person, here and on other member nodes."""
