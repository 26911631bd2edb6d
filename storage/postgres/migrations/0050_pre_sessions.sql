-- Sessions, and the memories that each of their prompts received. These tables hold no text: the turns and the
-- summary of a session are the memories whose sequence is its key.

CREATE TABLE sessions (
    id id16 PRIMARY KEY,
    agent_id id16 NOT NULL,
    project_id id16,
    user_id text,
    key text NOT NULL,
    harness text, -- the program that runs the conversation
    started_at timestamptz NOT NULL,
    active_at timestamptz NOT NULL,
    ended_at timestamptz,
    next_position integer NOT NULL DEFAULT 0,
    summarised_to integer NOT NULL DEFAULT 0, -- `next_position` when the summary was last replaced
    extract integer[] NOT NULL DEFAULT '{}', -- positions of the turns that the extractive summary quotes
    checkpoint bytea[] NOT NULL DEFAULT '{}' -- ids of entities
);
ALTER TABLE sessions ALTER user_id SET STATISTICS 0, ALTER key SET STATISTICS 0;
CREATE UNIQUE INDEX sessions_key ON sessions (agent_id, key, user_id, project_id) NULLS NOT DISTINCT;
CREATE INDEX sessions_newest ON sessions (agent_id, coalesce(user_id, ''), active_at);
ALTER INDEX sessions_newest ALTER COLUMN 2 SET STATISTICS 0;
CREATE INDEX sessions_project ON sessions (project_id);
CREATE INDEX sessions_open ON sessions (active_at) WHERE ended_at IS NULL;

CREATE TABLE session_contexts (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    session_id id16 NOT NULL REFERENCES sessions ON DELETE CASCADE,
    position integer NOT NULL, -- the session's `next_position` at that time
    tokens integer NOT NULL,
    max_tokens integer NOT NULL,
    items integer NOT NULL,
    created_at timestamptz NOT NULL
);
CREATE INDEX session_contexts_session ON session_contexts (session_id, id);
CREATE INDEX session_contexts_age ON session_contexts (created_at);

CREATE TABLE session_memories (
    context_id bigint NOT NULL REFERENCES session_contexts ON DELETE CASCADE,
    rank integer NOT NULL,
    memory_id memory_id NOT NULL REFERENCES memories ON DELETE CASCADE,
    section text, -- NULL: it matched the prompt, but was not in the context
    matched boolean NOT NULL, -- full-text search found it for the prompt
    PRIMARY KEY (context_id, rank)
);
CREATE INDEX session_memories_memory ON session_memories (memory_id);
