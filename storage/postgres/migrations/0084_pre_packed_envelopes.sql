-- From this version on, signed documents are stored compressed, which earlier code cannot read.
-- Existing rows stay as they are, because the table is append-only.
-- MAIN keeps a compressed certificate in its row, instead of in two rows of the TOAST table.
ALTER TABLE erasure_documents ALTER COLUMN envelope SET STORAGE MAIN;
