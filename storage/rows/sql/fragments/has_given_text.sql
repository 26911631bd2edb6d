-- Whether the row `o` is in the unique index of texts, with the text and the user of `g`.
o.content_hash = g.content_hash AND user_key(o.user_id) = user_key(g.user_id)
AND o.kind = 'cell' AND o.source_id IS NULL AND o.deleted_at IS NULL AND o.visibility <> 'archived'
AND (o.dated OR o.superseded_by IS NULL)
