-- Superseded memories stay shared, so that every node has the same past.
-- Those that were withdrawn when they were replaced stay withdrawn, and keep their versions.

-- `held_from` is when a wording came to stand in its place, if that is later than its date.
-- A claim is `stated_in` the text that it quotes, and `stated_as` its key. Peers have no graph that tells them.
ALTER TABLE memories ADD held_from timestamptz, ADD stated_in memory_id, ADD stated_as text;
ALTER TABLE memories ALTER stated_in SET STATISTICS 0, ALTER stated_as SET STATISTICS 0;
CREATE INDEX memories_stated ON memories (stated_in) WHERE stated_in IS NOT NULL;
ALTER TYPE new_memory ADD ATTRIBUTE held_from timestamptz, ADD ATTRIBUTE stated_in bytea, ADD ATTRIBUTE stated_as text;

CREATE OR REPLACE VIEW memory_rows AS
SELECT m.id, m.kind, m.agent_id, m.project_id, m.scope_label, coalesce(m.original, m.content) AS content,
       m.normalized_content, m.content_hash, m.hash_version, m.type, m.tags, m.who, m.importance, m.pinned, m.visibility,
       m.source_type, m.source_id, m.idempotency_key, m.seen_count, m.superseded_by, m.expires_at, m.deleted_at, m.announced_at,
       coalesce((SELECT a.n FROM memory_accesses a WHERE a.memory_id = m.id), 0) AS access_count,
       m.created_at, m.updated_at, m.updated_by, m.origin_node, m.agent_epoch, m.project_epoch, m.hlc, m.first_hlc,
       CASE WHEN m.original IS NOT NULL THEN m.content END AS storage_form, m.metadata, m.sequence, m.position,
       coalesce(m.source_visibility, m.visibility) AS source_visibility,
       m.superseded_at, m.dated, m.restated_at, m.user_id, m.corrects, m.corrected,
       m.held_from, m.stated_in, m.stated_as
FROM memories m;

CREATE OR REPLACE VIEW live_rows AS
SELECT m.id, m.kind, m.agent_id, m.project_id, m.scope_label, coalesce(m.original, m.content) AS content,
       m.normalized_content, m.content_hash, m.hash_version, m.type, m.tags, m.who, m.importance, m.pinned, m.visibility,
       m.source_type, m.source_id, m.idempotency_key, m.seen_count, m.superseded_by, m.expires_at, m.deleted_at, m.announced_at,
       coalesce(a.n, 0) AS access_count,
       m.created_at, m.updated_at, m.updated_by, m.origin_node, m.agent_epoch, m.project_epoch, m.hlc, m.first_hlc,
       CASE WHEN m.original IS NOT NULL THEN m.content END AS storage_form, m.metadata, m.sequence, m.position,
       m.superseded_at, m.dated, m.restated_at, m.user_id, m.corrects, m.corrected,
       m.held_from, m.stated_in, m.stated_as
FROM memories m LEFT JOIN memory_accesses a ON a.memory_id = m.id
WHERE m.deleted_at IS NULL
  AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id AND t.memory_id <= m.id)
  AND NOT EXISTS (SELECT FROM scopes s WHERE s.kind = 'agent' AND s.ext_id = m.agent_id AND s.closed_epoch >= m.agent_epoch)
  AND NOT EXISTS (SELECT FROM scopes s WHERE s.kind = 'project' AND s.ext_id = m.project_id AND s.closed_epoch >= m.project_epoch);

CREATE OR REPLACE VIEW items AS
SELECT * FROM live_rows
WHERE source_type = 'store-item' AND content_hash IS NOT NULL AND visibility <> 'archived' AND superseded_by IS NULL;

CREATE OR REPLACE FUNCTION memory_shared(m live_rows, project bytea, now timestamptz) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT m.project_id = project AND m.visibility = 'global' AND (m.expires_at IS NULL OR m.expires_at > now)
$$;

DROP INDEX memories_compared;
CREATE INDEX memories_compared ON memories (project_id, (user_id IS NOT NULL), id)
WHERE announced_at IS NOT NULL AND deleted_at IS NULL AND visibility = 'global';

UPDATE memories m SET stated_in = d.source_id, stated_as = a.claim_key
FROM entity_attributes a JOIN derived_memories d ON d.memory_id = a.id AND d.is_quoted
WHERE m.id = a.id AND m.project_id IS NOT NULL;

-- The read policy `group` needs the groups of other nodes' agents.
-- An agent that `reads_only_group` cannot be corrected from outside it.
ALTER TABLE agent_cards ADD policy_group text, ADD reads_only_group boolean NOT NULL DEFAULT false;
ALTER TABLE agent_cards ALTER policy_group SET STATISTICS 0;

-- Conditions on metadata gain `$in` and `$nin`.
CREATE OR REPLACE FUNCTION metadata_matches(metadata json, conditions jsonb) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
    given jsonb := metadata;
    found jsonb;
    wanted jsonb;
    comparison text;
    sign integer;
BEGIN
    FOR place IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        found := coalesce(given -> (conditions -> place ->> 0), 'null');
        comparison := conditions -> place ->> 1;
        wanted := conditions -> place -> 2;
        IF comparison IN ('$eq', '$ne') THEN
            IF (found = wanted) <> (comparison = '$eq') THEN
                RETURN false;
            END IF;
            CONTINUE;
        END IF;
        IF comparison IN ('$in', '$nin') THEN
            IF (found IN (SELECT jsonb_array_elements(wanted))) <> (comparison = '$in') THEN
                RETURN false;
            END IF;
            CONTINUE;
        END IF;
        sign := CASE jsonb_typeof(found) || jsonb_typeof(wanted)
            WHEN 'numbernumber' THEN (found > wanted)::integer - (found < wanted)::integer
            WHEN 'stringstring' THEN ((found #>> '{}') COLLATE "C" > (wanted #>> '{}'))::integer
                                   - ((found #>> '{}') COLLATE "C" < (wanted #>> '{}'))::integer
        END;
        IF NOT coalesce(CASE comparison WHEN '$gt' THEN sign > 0 WHEN '$gte' THEN sign >= 0
                                        WHEN '$lt' THEN sign < 0 WHEN '$lte' THEN sign <= 0 END, false) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $_$;
