"""How a recall reads a question and scores its candidates. Pure functions, no IO."""
