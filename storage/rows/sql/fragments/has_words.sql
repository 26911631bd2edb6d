-- Whether the text of the memory `m` contains each of the `words`, in any letter case.
(:words::text[] IS NULL OR NOT EXISTS (
    SELECT FROM unnest(:words::text[]) w
    WHERE strpos(lower(upper(m.content COLLATE unicode_case)), lower(upper(w COLLATE unicode_case))) = 0))
