-- What the knowledge graph learns from sessions and from a language model.

-- A summary, or a fact that spans several turns, has several sources and is forgotten with any of them.
ALTER TABLE derived_memories DROP CONSTRAINT derived_memories_pkey, ADD PRIMARY KEY (memory_id, source_id);

-- A summary is a memory. Its id has no foreign key, which would cost every deletion of a memory two lookups.
ALTER TABLE entities ADD COLUMN summary_id bytea, ADD COLUMN last_synthesized_at timestamptz;
ALTER TABLE graphs
    ADD COLUMN summary_id bytea,
    ADD COLUMN dreamed_at timestamptz,
    ADD COLUMN session_ends integer NOT NULL DEFAULT 0;

ALTER TABLE entity_aspects ADD COLUMN confirmed_at timestamptz, ADD COLUMN decayed_at timestamptz;
ALTER TABLE sessions ADD COLUMN reviewed_at timestamptz; -- its contexts until then have been fed back

ALTER TABLE entity_dependencies ADD COLUMN aspect_id id16 REFERENCES entity_aspects ON DELETE SET NULL;
CREATE INDEX entity_dependencies_aspect ON entity_dependencies (aspect_id) WHERE aspect_id IS NOT NULL;

-- For each session and entity: whether the memories that contexts contained were those that prompts asked for.
CREATE TABLE entity_comparisons (
    id bigint PRIMARY KEY GENERATED ALWAYS AS IDENTITY,
    graph_id integer NOT NULL REFERENCES graphs ON DELETE CASCADE,
    entity_id id16 NOT NULL REFERENCES entities ON DELETE CASCADE,
    won boolean NOT NULL,
    margin real NOT NULL CHECK (margin >= -1 AND margin <= 1),
    created_at timestamptz NOT NULL
);
CREATE INDEX entity_comparisons_entity ON entity_comparisons (entity_id, id);
CREATE INDEX entity_comparisons_graph ON entity_comparisons (graph_id);

-- Questions that a memory answers, according to its writer.
CREATE TABLE memory_hints (
    memory_id memory_id NOT NULL REFERENCES memories ON DELETE CASCADE,
    number integer NOT NULL,
    graph_id integer NOT NULL REFERENCES graphs ON DELETE CASCADE,
    hint text NOT NULL,
    terms text[] NOT NULL,
    words integer NOT NULL CHECK (words > 0),
    PRIMARY KEY (memory_id, number)
);
ALTER TABLE memory_hints ALTER hint SET STATISTICS 0, ALTER terms SET STATISTICS 0;
CREATE INDEX memory_hints_graph ON memory_hints (graph_id);
CREATE INDEX memory_hints_terms ON memory_hints USING gin (terms) WITH (fastupdate = off);

CREATE OR REPLACE VIEW graph_records AS
SELECT 'graphs' AS place, graph_id, graph_id::text AS rid FROM graphs
UNION ALL SELECT 'entities', graph_id, encode(id, 'hex') FROM entities
UNION ALL SELECT 'entity_aliases', graph_id, encode(id, 'hex') FROM entity_aliases
UNION ALL SELECT 'entity_aspects', graph_id, encode(id, 'hex') FROM entity_aspects
UNION ALL SELECT 'entity_attributes', graph_id, encode(id, 'hex') FROM entity_attributes
UNION ALL SELECT 'ontology_contradictions', graph_id, encode(id, 'hex') FROM ontology_contradictions
UNION ALL SELECT 'epistemic_assertions', graph_id, encode(id, 'hex') FROM epistemic_assertions
UNION ALL SELECT 'entity_dependencies', graph_id, encode(id, 'hex') FROM entity_dependencies
UNION ALL SELECT 'entity_dependency_history', graph_id, id::text FROM entity_dependency_history
UNION ALL SELECT 'ontology_proposals', graph_id, encode(id, 'hex') FROM ontology_proposals
UNION ALL SELECT 'memory_entity_mentions', graph_id, encode(memory_id || entity_id, 'hex') FROM memory_entity_mentions
UNION ALL SELECT 'derived_memories', graph_id, encode(memory_id || source_id, 'hex') FROM derived_memories
UNION ALL SELECT 'task_meta', graph_id, encode(entity_id, 'hex') FROM task_meta
UNION ALL SELECT 'entity_communities', graph_id, encode(entity_id, 'hex') FROM entity_communities
UNION ALL SELECT 'entity_comparisons', graph_id, encode(int8send(id), 'hex') FROM entity_comparisons
UNION ALL SELECT 'memory_hints', graph_id, encode(memory_id || int4send(number), 'hex') FROM memory_hints;

-- A memory can have a job of the pipeline and jobs of the language model.
DROP INDEX memory_jobs_memory;
CREATE UNIQUE INDEX memory_jobs_memory ON memory_jobs (memory_id, kind);

-- Outside services that have received texts; erasure certificates name them.
CREATE TABLE providers (
    host text NOT NULL,
    service text NOT NULL,
    PRIMARY KEY (host, service)
);

CREATE TABLE model_usage (
    day date PRIMARY KEY,
    tokens bigint NOT NULL
);

-- The memories that may be sent to the language model. A derived one needs sources that may be sent, too.
CREATE FUNCTION sendable_rows(agents bytea[], visibilities text[], at timestamptz) RETURNS SETOF live_rows
LANGUAGE sql STABLE AS $$
    SELECT m.* FROM live_rows m
    WHERE m.kind = 'cell' AND m.agent_id = ANY (agents) AND m.visibility = ANY (visibilities)
      AND m.source_type IS DISTINCT FROM 'store-item' AND (m.expires_at IS NULL OR m.expires_at > at)
      AND NOT EXISTS (SELECT FROM selected_memories s WHERE s.memory_id = m.id)
      AND NOT EXISTS (SELECT FROM scopes u WHERE u.user_digest = user_digest(m.user_id)
                        AND u.owner_id IN (m.agent_id, m.project_id) AND (u.open_epoch IS NULL OR u.restricted))
      AND NOT EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = m.id AND NOT EXISTS (
          SELECT FROM live_rows s WHERE s.id = d.source_id AND s.visibility = ANY (visibilities)))
$$;
