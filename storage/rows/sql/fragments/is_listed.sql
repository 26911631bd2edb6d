-- Whether a list with these filters would show the live row `m` to the reader.
(m.kind = 'cell' AND {is_readable} AND {filters})
