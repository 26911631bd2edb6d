-- A running node may embed its memories with another model. `settings` has the keys of agent.yaml
-- that name `new_model`; it is NULL for `mnemesh reembed`. `abandoned` says that the vectors of
-- `new_model` are being deleted: after a cancellation, or after a switch, which exchanges the two
-- models. `old_model` is always the one in use.
ALTER TABLE reembeddings ADD settings text, ADD abandoned boolean NOT NULL DEFAULT false;

-- A vector of the model that is not in use goes with the vector that is. The deleting statement
-- cannot see to that alone: it may have waited for the transaction that inserted the other vector.
CREATE FUNCTION drop_other_vectors() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
DECLARE
    switch reembeddings;
    ids bytea[];
BEGIN
    SELECT * INTO switch FROM reembeddings WHERE settings IS NOT NULL;
    IF FOUND THEN
        SELECT array_agg(memory_id) INTO ids FROM deleted_rows WHERE model = switch.old_model;
        IF ids IS NOT NULL THEN
            DELETE FROM embeddings WHERE memory_id = ANY (ids) AND coalesce(model = switch.new_model, false);
        END IF;
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER embeddings_deleted_in_switch AFTER DELETE ON embeddings
REFERENCING OLD TABLE AS deleted_rows FOR EACH STATEMENT EXECUTE FUNCTION drop_other_vectors();

-- Writers replace only the vector of the model in use, so the other one would describe the old text.
CREATE FUNCTION drop_outdated_vector() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, public AS $$
BEGIN
    DELETE FROM embeddings WHERE memory_id = NEW.id AND model = (SELECT new_model FROM reembeddings);
    RETURN NULL;
END $$;

CREATE TRIGGER memories_rewritten AFTER UPDATE OF content, agent_id, project_id ON memories FOR EACH ROW
WHEN (OLD.content <> NEW.content OR OLD.agent_id <> NEW.agent_id OR OLD.project_id IS DISTINCT FROM NEW.project_id)
EXECUTE FUNCTION drop_outdated_vector();
