-- Whether no memory of a proposal is restricted. Mostly none at all is, which saves a lookup for each proposal.
(NOT EXISTS (SELECT FROM memories WHERE restricted_at IS NOT NULL) OR NOT is_restricted(memory_ids))
