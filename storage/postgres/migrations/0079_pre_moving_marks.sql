-- A keyed hash of the agent's name, by which its marks move with it; see `removal_marks.py`.
ALTER TABLE removal_marks ADD agent_mark bytea;
