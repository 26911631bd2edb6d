-- Processes that keep copies of the rows in their memory and files: readers and standbys.
-- Each start has its own row, which stays until the workspace is used again.
CREATE TABLE followers (
    run bytea PRIMARY KEY,
    name text NOT NULL,
    role text NOT NULL CHECK (role IN ('reader', 'standby', 'active')),
    beat bigint NOT NULL DEFAULT 0,
    -- How long the last beat is valid; 0 once that time has passed.
    lease_ms bigint NOT NULL DEFAULT 0,
    -- A follower answers a token when it has applied all that was committed before it was asked.
    asked bytea,
    answered bytea,
    -- The erasures that it has yet to confirm.
    erasing text[] NOT NULL DEFAULT '{}'
);

-- Tells followers which of their caches to read again; kept for an hour.
CREATE TABLE changed_topics (
    changed xid8 NOT NULL,
    topic text NOT NULL,
    noted_at timestamptz NOT NULL,
    PRIMARY KEY (changed, topic)
);

CREATE FUNCTION note_topic() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
BEGIN
    INSERT INTO changed_topics (changed, topic, noted_at)
    SELECT pg_current_xact_id(), unnest(TG_ARGV), now() ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

CREATE TRIGGER agents_noted
    AFTER INSERT OR DELETE OR UPDATE OF name, description, read_policy, policy_group, project_id ON agents
    FOR EACH ROW EXECUTE FUNCTION note_topic('agents');
CREATE TRIGGER scopes_noted AFTER UPDATE OF open_epoch, closed_epoch, moved_to ON scopes
    FOR EACH ROW WHEN (NEW.kind IN ('agent', 'project')) EXECUTE FUNCTION note_topic('agents', 'hidden');
CREATE TRIGGER projects_noted AFTER INSERT OR DELETE OR UPDATE ON projects
    FOR EACH ROW EXECUTE FUNCTION note_topic('access');
CREATE TRIGGER agent_cards_noted AFTER INSERT OR DELETE OR UPDATE ON agent_cards
    FOR EACH ROW EXECUTE FUNCTION note_topic('access');
CREATE TRIGGER issued_tokens_noted AFTER INSERT OR UPDATE OF revoked_at ON issued_tokens
    FOR EACH ROW WHEN (NEW.revoked_at IS NOT NULL) EXECUTE FUNCTION note_topic('tokens');
CREATE TRIGGER graphs_noted AFTER INSERT ON graphs
    FOR EACH ROW EXECUTE FUNCTION note_topic('graphs');
CREATE TRIGGER erasures_noted AFTER INSERT OR UPDATE OF state ON erasures
    FOR EACH ROW EXECUTE FUNCTION note_topic('hidden');
CREATE TRIGGER tombstones_noted AFTER INSERT ON tombstones
    FOR EACH STATEMENT EXECUTE FUNCTION note_topic('hidden');
CREATE TRIGGER selected_memories_noted AFTER INSERT ON selected_memories
    FOR EACH STATEMENT EXECUTE FUNCTION note_topic('hidden');
