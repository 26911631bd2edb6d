-- A keyed hash of the fields of the live row `m` whose change is news.
substr(sha256(:key::bytea || m.id::bytea
              || convert_to(ROW(m.content, m.type, m.tags, m.pinned, m.metadata)::text, 'UTF8')), 1, 8)
