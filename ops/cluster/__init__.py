"""A node with a standby and readers on PostgreSQL under Patroni, run through faults."""
