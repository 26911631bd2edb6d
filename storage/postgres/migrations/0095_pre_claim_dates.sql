-- When a claim holds, apart from when it was said. A date is a year, a month or a day, such as 2026-09.
ALTER TABLE entity_attributes ADD COLUMN holds_from text, ADD COLUMN holds_until text;

CREATE FUNCTION first_moment(day text) RETURNS timestamptz
    LANGUAGE sql STABLE
    AS $$
    SELECT (day || right('-01-01', 10 - length(day)))::timestamp AT TIME ZONE 'UTC'
$$;

CREATE OR REPLACE VIEW claims AS
SELECT a.id, a.graph_id, a.aspect_id, a.kind, a.group_key, a.claim_key, a.confidence, a.version,
       a.version_root_id, a.previous_attribute_id, a.proposal_id, m.superseded_by, m.importance, m.pinned,
       m.created_at, m.updated_at,
       CASE WHEN m.deleted_at IS NULL AND (m.expires_at IS NULL OR m.expires_at > now()) THEN m.content END AS content,
       CASE WHEN m.deleted_at IS NOT NULL OR m.expires_at <= now() OR m.visibility = 'archived' THEN 'deleted'
            WHEN m.superseded_by IS NOT NULL THEN 'superseded' ELSE 'active' END AS status,
       m.superseded_at, m.scope_label, m.metadata, a.holds_from, a.holds_until
FROM entity_attributes a JOIN memory_rows m ON m.id = a.id;

CREATE OR REPLACE FUNCTION claims_at(as_of timestamptz) RETURNS SETOF claims
    LANGUAGE sql STABLE
    AS $$
    SELECT id, graph_id, aspect_id, kind, group_key, claim_key, confidence, version, version_root_id,
           previous_attribute_id, proposal_id, superseded_by, importance, pinned, created_at, updated_at, content,
           CASE WHEN as_of IS NOT NULL AND status = 'superseded' AND true_at(created_at, superseded_at, as_of)
                THEN 'active' ELSE status END,
           superseded_at, scope_label, metadata, holds_from, holds_until
    FROM claims WHERE true_at(created_at, NULL, as_of)
$$;

-- Of the sources of a fact, the one that states it; the others only lent it words. The log of operations knows which
-- one that is, unless retention has removed the entry.
ALTER TABLE derived_memories ADD COLUMN is_quoted boolean NOT NULL DEFAULT false;

UPDATE derived_memories d SET is_quoted = true
WHERE NOT EXISTS (SELECT FROM derived_memories other WHERE other.memory_id = d.memory_id AND other.source_id <> d.source_id)
   OR EXISTS (SELECT FROM entity_attributes a JOIN ontology_proposals p ON p.id = a.proposal_id
              WHERE a.id = d.memory_id AND replace(p.source_id, '-', '') = encode(d.source_id, 'hex'));

-- A digest of the ids and versions of the claims that the last dream about an entity has read.
ALTER TABLE entities ADD COLUMN dreamed_claims text;
