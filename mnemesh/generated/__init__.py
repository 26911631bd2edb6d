"""Code that `ops/dev reference` writes from the declared operations. Do not edit it."""
