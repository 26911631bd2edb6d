-- No query calls this function. Releases up to 0.5 filtered with it.
DROP FUNCTION memory_passes;
