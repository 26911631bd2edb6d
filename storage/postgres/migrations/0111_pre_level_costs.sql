-- Nearly all scopes have never been closed, so a row's check finds nothing in this index.
CREATE INDEX scopes_closed ON scopes (ext_id) WHERE closed_epoch > 0 AND ext_id IS NOT NULL;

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
  AND NOT EXISTS (
      SELECT FROM scopes s
      WHERE s.closed_epoch > 0 AND s.ext_id = ANY (ARRAY[m.agent_id::bytea, m.project_id::bytea])
        AND s.closed_epoch >= CASE WHEN s.kind = 'agent' AND s.ext_id = m.agent_id THEN m.agent_epoch
                                   WHEN s.kind = 'project' AND s.ext_id = m.project_id THEN m.project_epoch END);

CREATE INDEX memories_tags ON memories USING gin (tags) WITH (fastupdate = on, gin_pending_list_limit = 64)
WHERE tags <> '{}';

-- No clock value is negative. That condition keeps these two indexes from the queries that do not state it, for which a
-- planner without statistics would take them to be as good as the right ones.
CREATE INDEX memories_newest_general ON memories (created_at DESC, first_hlc DESC)
WHERE is_general(user_id) AND first_hlc >= 0;

CREATE INDEX memories_newest_items ON memories (agent_id, user_key(user_id), coalesce(put_hlc, hlc) DESC)
WHERE source_type = 'store-item' AND deleted_at IS NULL AND hlc >= 0;

CREATE INDEX sessions_of_agent ON sessions (agent_id, active_at DESC, id);

CREATE INDEX erasure_holds_of_scopes ON erasure_holds (scope_id) WHERE released_at IS NULL AND scope_id IS NOT NULL;

CREATE OR REPLACE FUNCTION is_held(memory bytea, agent bytea, project bytea) RETURNS boolean
LANGUAGE sql STABLE
RETURN EXISTS (SELECT FROM erasure_holds h WHERE h.released_at IS NULL AND h.memory_id = memory)
    OR EXISTS (SELECT FROM erasure_holds h JOIN scopes s ON s.scope_id = h.scope_id
               WHERE h.released_at IS NULL AND h.scope_id IS NOT NULL
                 AND s.ext_id = CASE s.kind WHEN 'agent' THEN agent ELSE project END);

-- Plain expressions in a loop take a fraction of the time that starting a query for each item does.
CREATE OR REPLACE FUNCTION item_matches(item jsonb, conditions jsonb) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
DECLARE
    condition jsonb;
    found jsonb;
    wanted jsonb;
    comparison text;
    sign integer;
BEGIN
    FOR place IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        condition := conditions -> place;
        found := item;
        FOR step IN 0 .. jsonb_array_length(condition -> 'path') - 1 LOOP
            found := found #> ARRAY[condition -> 'path' ->> step];
        END LOOP;
        found := coalesce(found, 'null');
        wanted := condition -> 'wanted';
        comparison := condition ->> 'comparison';
        IF comparison IN ('$gt', '$gte', '$lt', '$lte') THEN
            sign := sign(public.json_number(found) - public.json_number(wanted));
            IF sign IS NULL AND jsonb_typeof(found) = 'string' AND jsonb_typeof(wanted) = 'string' THEN
                sign := ((found #>> '{}') COLLATE "C" > (wanted #>> '{}'))::integer
                      - ((found #>> '{}') COLLATE "C" < (wanted #>> '{}'))::integer;
            END IF;
        END IF;
        IF (CASE comparison
            WHEN '$eq' THEN found = wanted
            WHEN '$ne' THEN found <> wanted
            WHEN '$gt' THEN sign > 0
            WHEN '$gte' THEN sign >= 0
            WHEN '$lt' THEN sign < 0
            WHEN '$lte' THEN sign <= 0
            WHEN 'object' THEN jsonb_typeof(found) = 'object'
            WHEN 'array' THEN CASE WHEN jsonb_typeof(found) = 'array' THEN to_jsonb(jsonb_array_length(found)) = wanted END
            END) IS NOT TRUE THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$;
