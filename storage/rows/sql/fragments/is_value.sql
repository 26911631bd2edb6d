-- Whether the item `m` has a value, and is not the mark that a shared deletion leaves.
m.metadata ->> 'deleted' IS NULL
