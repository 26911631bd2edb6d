"""Coverage-guided fuzzing with atheris: `ops/dev fuzz TARGET`."""
