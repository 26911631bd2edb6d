-- What processes that share a database need. Both tables stay empty without a cluster key.

-- Keys and small files of the workspace, encrypted with their names; `id` is a keyed hash of the name.
CREATE TABLE node_files (
    id bytea PRIMARY KEY,
    sealed bytea NOT NULL,
    version bigint NOT NULL
);
CREATE INDEX node_files_version ON node_files (version);

-- The one row that names the active process. `seconds` is 0 after a clean stop.
CREATE TABLE node_lease (
    is_single boolean PRIMARY KEY DEFAULT true CHECK (is_single),
    term bigint NOT NULL DEFAULT 0,
    holder text NOT NULL DEFAULT '',
    heir text NOT NULL DEFAULT '',
    name text NOT NULL DEFAULT '',
    seconds double precision NOT NULL DEFAULT 0,
    renewals bigint NOT NULL DEFAULT 0
);
