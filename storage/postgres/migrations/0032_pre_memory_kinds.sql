-- The description of an agent was searched among all of its memories, twice a minute.

DROP INDEX memories_summaries;
CREATE INDEX memories_summaries ON memories (kind, agent_id) WHERE kind <> 'cell';
