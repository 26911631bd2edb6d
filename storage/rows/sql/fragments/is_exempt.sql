-- Whether retention must keep the memory `m`. Each list is read once and hashed, since a hold on a user has a row
-- for each of that user's memories.
((m.id IN (SELECT memory_id FROM retention_exemptions WHERE memory_id IS NOT NULL)
  OR m.agent_id IN (SELECT ext_id FROM retention_exemptions WHERE kind = 'agent')
  OR m.project_id IN (SELECT ext_id FROM retention_exemptions WHERE kind = 'project')) IS TRUE)
