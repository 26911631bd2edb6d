-- A claim says whether it is private, so that such a value neither ends a global one nor stands in for it.
CREATE OR REPLACE VIEW claims AS
SELECT a.id, a.graph_id, a.aspect_id, a.kind, a.group_key, a.claim_key, a.confidence, a.version, a.version_root_id,
       a.previous_attribute_id, a.proposal_id, m.superseded_by, m.importance, m.pinned, m.created_at, m.updated_at,
       CASE WHEN m.deleted_at IS NULL AND (m.expires_at IS NULL OR m.expires_at > now()) THEN m.content END AS content,
       CASE WHEN m.deleted_at IS NOT NULL OR m.expires_at <= now() OR m.visibility = 'archived' THEN 'deleted'
            WHEN m.superseded_by IS NOT NULL THEN 'superseded'
            ELSE 'active' END AS status,
       m.superseded_at, m.scope_label, m.metadata, a.holds_from, a.holds_until,
       m.user_id IS NULL AND m.visibility <> 'global' AS is_private
FROM entity_attributes a JOIN memory_rows m ON m.id = a.id;

CREATE OR REPLACE FUNCTION claims_at(as_of timestamptz) RETURNS SETOF claims
    LANGUAGE sql STABLE
    AS $$
    SELECT id, graph_id, aspect_id, kind, group_key, claim_key, confidence, version, version_root_id,
           previous_attribute_id, proposal_id, superseded_by, importance, pinned, created_at, updated_at, content,
           CASE WHEN as_of IS NOT NULL AND status = 'superseded' AND true_at(created_at, superseded_at, as_of)
                THEN 'active' ELSE status END,
           superseded_at, scope_label, metadata, holds_from, holds_until, is_private
    FROM claims WHERE true_at(created_at, NULL, as_of)
$$;
