-- The pgvector of the embedded server for Linux on ARM computes with dense vectors in SVE
-- instructions, which crash the server on most ARM processors. Its sparse vectors do without them.
-- That build is recognised by its lack of TLS; another server without TLS only loses some speed.
-- The result never changes while a server runs, and IMMUTABLE lets the planner drop the other branch.
CREATE FUNCTION avoids_dense_arithmetic() RETURNS boolean LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT version() LIKE '% on aarch64-%linux%' AND current_setting('ssl_library') = ''
$$;

-- In PL/pgSQL, which looks for the cast only when it is called: pgvector 0.7 does not have it.
CREATE FUNCTION sparse_dot_product(a real[], b real[]) RETURNS float8 LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE AS $$
BEGIN
    RETURN inner_product(a::sparsevec, b::sparsevec);
END
$$;

-- The cosine of two unit vectors. Queries compute with vectors only through this function.
CREATE FUNCTION dot_product(a halfvec, b halfvec) RETURNS float8 LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $$
    SELECT CASE WHEN avoids_dense_arithmetic() THEN sparse_dot_product(a::real[], b::real[]) ELSE inner_product(a, b) END
$$;
