-- Whether the row `m` of a view may be a hit. The text is `UNINDEXED` of `storage/model.py`.
m.storage_form IS DISTINCT FROM 'unindexed '
