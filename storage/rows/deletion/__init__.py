"""What deletes data and keeps it deleted: erasures, their scopes, tombstones and the ledger."""
