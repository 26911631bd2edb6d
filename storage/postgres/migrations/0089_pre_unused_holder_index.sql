-- Every query names the memory, agent or project of a holder, so this index only slowed down each copy that was sent.
DROP INDEX holders_peer;
