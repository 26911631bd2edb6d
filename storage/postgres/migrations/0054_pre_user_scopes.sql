-- A user of an agent or project becomes a scope that can be erased, held and restricted. Rows are
-- found by a hash of the user's id, so that an erasure has to store and send no id.

CREATE FUNCTION user_digest(user_id text) RETURNS bytea LANGUAGE sql IMMUTABLE PARALLEL SAFE
RETURN substr(sha256(decode(replace(user_id, '\', '\\'), 'escape')), 1, 16);

ALTER TABLE scopes
    DROP CONSTRAINT scopes_kind_check,
    ADD CONSTRAINT scopes_kind_check CHECK (kind IN ('agent', 'project', 'selection', 'user')),
    -- Set, like ext_id, only while the user is being erased, restricted or held.
    ADD COLUMN user_digest id16,
    ADD COLUMN owner_kind text,
    ADD COLUMN owner_id id16,
    ADD COLUMN restricted boolean NOT NULL DEFAULT false,
    -- This node's clock at the user's last erasure; what they stored here later is newer.
    ADD COLUMN erased_hlc bigint;
ALTER TABLE scopes ALTER COLUMN user_digest SET STATISTICS 0;
CREATE INDEX scopes_user ON scopes (user_digest) WHERE user_digest IS NOT NULL;

ALTER TABLE fences
    DROP CONSTRAINT fences_scope_kind_check,
    ADD CONSTRAINT fences_scope_kind_check CHECK (scope_kind IN ('agent', 'project', 'selection', 'user'));

-- As of the peer's last handshake; NULL before the first.
ALTER TABLE peers ADD COLUMN knows_users boolean;

-- Erasing a user must not read all earlier erasures, or the graphs of all other users.
CREATE INDEX erasures_open ON erasures (started_at, erasure_id)
    WHERE state NOT IN ('certified', 'closed') OR (state = 'certified' AND role = 'origin');
CREATE INDEX entities_graph ON entities (graph_id);
CREATE INDEX entity_dependency_history_graph ON entity_dependency_history (graph_id);
CREATE INDEX epistemic_assertions_graph ON epistemic_assertions (graph_id);
CREATE INDEX ontology_contradictions_graph ON ontology_contradictions (graph_id);
CREATE INDEX derived_memories_graph ON derived_memories (graph_id);
CREATE INDEX task_meta_graph ON task_meta (graph_id);

CREATE INDEX memories_user_digest ON memories (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX memories_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX memory_history_user_digest ON memory_history (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX memory_history_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX graphs_user_digest ON graphs (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX graphs_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX recall_log_user_digest ON recall_log (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX recall_log_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX a2a_tasks_user_digest ON a2a_tasks (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX a2a_tasks_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX issued_tokens_user_digest ON issued_tokens (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX issued_tokens_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX sessions_user_digest ON sessions (user_digest(user_id)) WHERE user_id IS NOT NULL;
ALTER INDEX sessions_user_digest ALTER COLUMN 1 SET STATISTICS 0;
CREATE INDEX issued_tokens_revoked ON issued_tokens (expires_at) WHERE revoked_at IS NOT NULL;

-- A legal hold on a user is a row for the scope and one for each memory, also for later ones.
CREATE INDEX erasure_holds_scope ON erasure_holds (scope_id) WHERE released_at IS NULL AND memory_id IS NULL;
CREATE FUNCTION hold_user_memories() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
BEGIN
    IF EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL AND memory_id IS NULL) THEN
        INSERT INTO erasure_holds (hold_id, scope_id, memory_id, ground, placed_by, placed_at, review_at)
        SELECT h.hold_id, h.scope_id, NEW.id, h.ground, h.placed_by, h.placed_at, h.review_at
        FROM scopes s JOIN erasure_holds h ON h.scope_id = s.scope_id AND h.released_at IS NULL AND h.memory_id IS NULL
        WHERE s.user_digest = user_digest(NEW.user_id) AND s.owner_id IN (NEW.agent_id, NEW.project_id)
        FOR SHARE OF h;
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER memories_held AFTER INSERT ON memories FOR EACH ROW WHEN (NEW.user_id IS NOT NULL)
    EXECUTE FUNCTION hold_user_memories();
