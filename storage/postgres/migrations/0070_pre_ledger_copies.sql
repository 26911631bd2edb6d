-- Encrypted copies of the ledgers of peers, with their signed documents. Only the peer can read
-- them, and asks for them after it was restored from a backup.
CREATE TABLE ledger_copies (
    node_id id16 NOT NULL,
    seq bigint NOT NULL,
    leaf digest32 NOT NULL,
    sealed bytea NOT NULL,
    PRIMARY KEY (node_id, seq)
);
