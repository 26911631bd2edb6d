-- Sessions now set the length of the pending list, so that an import can raise it.
ALTER INDEX memories_words RESET (gin_pending_list_limit);

-- A start reads the newest timestamp.
CREATE INDEX memories_hlc ON memories (hlc);
