"""Whether one statement repeats, replaces or contradicts another.

Each module is as strict as a wrong yes is costly:

- `corrections` hides the older statement, so it accepts only the same sentence with another value.
- `evidence` ends a fact whose source was edited.
- `rewordings` folds two hits into one.
- `successors` and `updates` change only the order of two hits.
- `contradiction` asks a person to review the two.
"""
