-- Whether a list with these filters would show the live row `m` to the reader, as the memory of a colleague.
(m.kind = 'cell' AND m.agent_id <> :viewer AND {is_readable} AND {filters})
