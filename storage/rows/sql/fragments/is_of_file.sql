-- Whether the memory `m` is a part of an imported file; `storage.file_names.file_of` has the same rule.
(m.sequence ~ '@[a-z2-7]{6}$' AND (right(m.source_id, 6) = right(m.sequence, 6) OR m.source_id LIKE 'past:%'))
