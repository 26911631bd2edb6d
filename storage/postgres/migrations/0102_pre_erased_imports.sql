-- What keeps erased memories out of later imports; see `erased_imports.py`. Every value but the id of
-- the erasure is a keyed hash or an encrypted key. The rows outlast the erasure, whose certificate counts them.
CREATE TABLE erased_imports (
    id_mark bytea NOT NULL,
    erasure_id text NOT NULL,
    -- These four are NULL unless the memory came from a file to an agent of this node.
    agent_mark bytea,
    owner_mark bytea,
    wrapped_key bytea,
    marks bytea[],
    PRIMARY KEY (id_mark, erasure_id)
);
ALTER TABLE erased_imports ALTER marks SET STATISTICS 0;
CREATE INDEX erased_imports_erasure ON erased_imports (erasure_id);
CREATE INDEX erased_imports_owner ON erased_imports (owner_mark, wrapped_key) WHERE owner_mark IS NOT NULL;
-- An import looks up thousands of marks at once, and each lookup would read a list of pending entries.
CREATE INDEX erased_imports_marks ON erased_imports USING gin (marks) WITH (fastupdate = off);
