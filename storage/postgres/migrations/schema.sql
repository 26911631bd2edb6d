SET check_function_bodies = false;

CREATE COLLATION public.unicode_case (provider = builtin, locale = 'C.UTF-8');

CREATE EXTENSION IF NOT EXISTS vector WITH SCHEMA public;

CREATE DOMAIN public.digest32 AS bytea
	CONSTRAINT digest32_check CHECK ((octet_length(VALUE) = 32));

CREATE DOMAIN public.id16 AS bytea
	CONSTRAINT id16_check CHECK ((octet_length(VALUE) = 16));

CREATE DOMAIN public.memory_id AS bytea
	CONSTRAINT memory_id_check CHECK ((octet_length(VALUE) = 16));

CREATE TYPE public.memory_scope AS (
	memory_id bytea,
	hlc bigint,
	kind text,
	ext_id bytea,
	handle bytea,
	epoch integer
);

CREATE TYPE public.new_memory AS (
	id bytea,
	kind text,
	agent_id bytea,
	project_id bytea,
	scope_label text,
	content text,
	normalized_content text,
	content_hash text,
	hash_version smallint,
	type text,
	tags text[],
	who text,
	importance real,
	pinned boolean,
	visibility text,
	source_type text,
	source_id text,
	idempotency_key text,
	expires_at timestamp with time zone,
	announced_at timestamp with time zone,
	created_at timestamp with time zone,
	updated_at timestamp with time zone,
	updated_by text,
	origin_node bytea,
	agent_epoch integer,
	project_epoch integer,
	hlc bigint,
	indexed_chars integer,
	model text,
	vector public.halfvec,
	cluster_id bigint,
	diff_id bytea,
	diff_kind text,
	q8 bytea,
	body bytea,
	sig bytea,
	diff_expires_at timestamp with time zone,
	drop_after timestamp with time zone,
	request_digest bytea,
	original text,
	metadata json,
	sequence text,
	"position" integer,
	source_digest bytea,
	words text,
	dated boolean,
	superseded_by bytea,
	superseded_at timestamp with time zone,
	user_id text,
	corrects bytea[],
	held_from timestamp with time zone,
	stated_in bytea,
	stated_as text
);

CREATE TYPE public.walk_step AS (
	memory_id bytea,
	project_id bytea,
	agent_id bytea,
	recipients bytea[],
	at timestamp with time zone,
	drop_after timestamp with time zone,
	diff_id bytea,
	first_hlc bigint,
	energy_in bigint,
	energy_out bigint,
	fanout smallint,
	sent bytea[],
	senders bytea[],
	outcome text
);

CREATE FUNCTION public.aggregates_deleted() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    UPDATE clusters SET aggregate_id = NULL WHERE aggregate_id = OLD.id;
    RETURN NULL;
END $$;

CREATE FUNCTION public.avoids_dense_arithmetic() RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT version() LIKE '% on aarch64-%linux%' AND current_setting('ssl_library') = ''
$$;

CREATE FUNCTION public.check_not_removed(marks bytea[], seen bigint[], inserted bigint) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF inserted > 0 AND removed_since(marks, seen) IS NOT NULL THEN
        RAISE EXCEPTION 'a write may repeat one that was removed' USING ERRCODE = 'MN001';
    END IF;
    RETURN true;
END
$$;

CREATE TABLE public.entity_attributes (
    id public.memory_id NOT NULL,
    graph_id integer NOT NULL,
    aspect_id public.id16 NOT NULL,
    kind text NOT NULL,
    group_key text NOT NULL,
    claim_key text NOT NULL,
    confidence real NOT NULL,
    version integer NOT NULL,
    version_root_id public.memory_id NOT NULL,
    previous_attribute_id public.memory_id,
    proposal_id public.id16 NOT NULL,
    holds_from text,
    holds_until text,
    CONSTRAINT entity_attributes_confidence_check CHECK (((confidence >= (0)::double precision) AND (confidence <= (1)::double precision))),
    CONSTRAINT entity_attributes_kind_check CHECK ((kind = ANY (ARRAY['attribute'::text, 'constraint'::text]))),
    CONSTRAINT entity_attributes_version_check CHECK ((version >= 1))
);

CREATE TABLE public.memories (
    id public.memory_id NOT NULL,
    kind text NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    scope_label text,
    content text NOT NULL,
    normalized_content text NOT NULL,
    content_hash text,
    hash_version smallint DEFAULT 1 NOT NULL,
    type text DEFAULT 'fact'::text NOT NULL,
    tags text[] DEFAULT '{}'::text[] NOT NULL,
    who text,
    importance real DEFAULT 0.5 NOT NULL,
    pinned boolean DEFAULT false NOT NULL,
    visibility text DEFAULT 'global'::text NOT NULL,
    source_type text,
    source_id text,
    idempotency_key text,
    seen_count integer DEFAULT 1 NOT NULL,
    superseded_by public.memory_id,
    expires_at timestamp with time zone,
    deleted_at timestamp with time zone,
    announced_at timestamp with time zone,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    updated_by text DEFAULT 'api'::text NOT NULL,
    origin_node public.id16 NOT NULL,
    agent_epoch integer NOT NULL,
    project_epoch integer NOT NULL,
    hlc bigint NOT NULL,
    indexed_chars integer NOT NULL,
    first_hlc bigint NOT NULL,
    request_digest public.digest32,
    original text,
    metadata json,
    sequence text,
    "position" integer,
    source_digest bytea,
    source_visibility text,
    words tsvector NOT NULL,
    restricted_at timestamp with time zone,
    superseded_at timestamp with time zone,
    dated boolean DEFAULT false NOT NULL,
    restated_at timestamp with time zone,
    user_id text,
    changed xid8 DEFAULT pg_current_xact_id(),
    corrects bytea[],
    corrected boolean DEFAULT false NOT NULL,
    standing smallint,
    replaced boolean DEFAULT false NOT NULL,
    deleted_cause text,
    put_hlc bigint,
    former_ids bytea[],
    held_from timestamp with time zone,
    stated_in public.memory_id,
    stated_as text,
    CONSTRAINT memories_agent_epoch_check CHECK ((agent_epoch >= 1)),
    CONSTRAINT memories_importance_check CHECK (((importance >= (0)::double precision) AND (importance <= (1)::double precision))),
    CONSTRAINT memories_kind_check CHECK ((kind = ANY (ARRAY['cell'::text, 'l1'::text, 'l2'::text, 'beacon'::text, 'agent'::text]))),
    CONSTRAINT memories_position_check CHECK (("position" >= 0)),
    CONSTRAINT memories_project_epoch_check CHECK ((project_epoch >= 0)),
    CONSTRAINT memories_user_id_check CHECK (((octet_length(user_id) >= 1) AND (octet_length(user_id) <= 256))),
    CONSTRAINT memories_visibility_check CHECK ((visibility = ANY (ARRAY['global'::text, 'private'::text, 'archived'::text])))
);
ALTER TABLE ONLY public.memories ALTER COLUMN scope_label SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN content SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN normalized_content SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN content_hash SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN type SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN tags SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN who SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN source_id SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN idempotency_key SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN updated_by SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN request_digest SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN original SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN metadata SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN sequence SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN source_digest SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN words SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN corrects SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN stated_in SET STATISTICS 0;
ALTER TABLE ONLY public.memories ALTER COLUMN stated_as SET STATISTICS 0;

CREATE TABLE public.memory_accesses (
    memory_id public.memory_id NOT NULL,
    n bigint NOT NULL
)
WITH (fillfactor='70');

CREATE VIEW public.memory_rows AS
 SELECT id,
    kind,
    agent_id,
    project_id,
    scope_label,
    COALESCE(original, content) AS content,
    normalized_content,
    content_hash,
    hash_version,
    type,
    tags,
    who,
    importance,
    pinned,
    visibility,
    source_type,
    source_id,
    idempotency_key,
    seen_count,
    superseded_by,
    expires_at,
    deleted_at,
    announced_at,
    COALESCE(( SELECT a.n
           FROM public.memory_accesses a
          WHERE ((a.memory_id)::bytea = (m.id)::bytea)), (0)::bigint) AS access_count,
    created_at,
    updated_at,
    updated_by,
    origin_node,
    agent_epoch,
    project_epoch,
    hlc,
    first_hlc,
        CASE
            WHEN (original IS NOT NULL) THEN content
            ELSE NULL::text
        END AS storage_form,
    metadata,
    sequence,
    "position",
    COALESCE(source_visibility, visibility) AS source_visibility,
    superseded_at,
    dated,
    restated_at,
    user_id,
    corrects,
    corrected,
    held_from,
    stated_in,
    stated_as
   FROM public.memories m;

CREATE VIEW public.claims AS
 SELECT a.id,
    a.graph_id,
    a.aspect_id,
    a.kind,
    a.group_key,
    a.claim_key,
    a.confidence,
    a.version,
    a.version_root_id,
    a.previous_attribute_id,
    a.proposal_id,
    m.superseded_by,
    m.importance,
    m.pinned,
    m.created_at,
    m.updated_at,
        CASE
            WHEN ((m.deleted_at IS NULL) AND ((m.expires_at IS NULL) OR (m.expires_at > now()))) THEN m.content
            ELSE NULL::text
        END AS content,
        CASE
            WHEN ((m.deleted_at IS NOT NULL) OR (m.expires_at <= now()) OR (m.visibility = 'archived'::text)) THEN 'deleted'::text
            WHEN (m.superseded_by IS NOT NULL) THEN 'superseded'::text
            ELSE 'active'::text
        END AS status,
    m.superseded_at,
    m.scope_label,
    m.metadata,
    a.holds_from,
    a.holds_until,
    ((m.user_id IS NULL) AND (m.visibility <> 'global'::text)) AS is_private
   FROM (public.entity_attributes a
     JOIN public.memory_rows m ON (((m.id)::bytea = (a.id)::bytea)));

CREATE FUNCTION public.claims_at(as_of timestamp with time zone) RETURNS SETOF public.claims
    LANGUAGE sql STABLE
    AS $$
    SELECT id, graph_id, aspect_id, kind, group_key, claim_key, confidence, version, version_root_id,
           previous_attribute_id, proposal_id, superseded_by, importance, pinned, created_at, updated_at, content,
           CASE WHEN as_of IS NOT NULL AND status = 'superseded' AND true_at(created_at, superseded_at, as_of)
                THEN 'active' ELSE status END,
           superseded_at, scope_label, metadata, holds_from, holds_until, is_private
    FROM claims WHERE true_at(created_at, NULL, as_of)
$$;

CREATE FUNCTION public.cluster_group(project_id bytea, visibility text, user_id text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN visibility = 'global' AND user_id IS NULL THEN project_id END
$$;

CREATE FUNCTION public.cluster_identifier() RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    RETURN (SELECT system_identifier::text FROM pg_control_system());
EXCEPTION WHEN OTHERS THEN
    RETURN '';
END $$;

CREATE FUNCTION public.cohort_of(agent bytea, project bytea, type text, source_type text, tags text[], pinned boolean, is_chat_item boolean) RETURNS bytea
    LANGUAGE plpgsql IMMUTABLE COST 5 PARALLEL SAFE
    AS $$
BEGIN
    RETURN substring(sha256(convert_to((
        ARRAY[encode(agent, 'hex'), encode(project, 'hex'), type, source_type, pinned::text, is_chat_item::text] || tags
    )::text, 'UTF8')) FOR 15);
END $$;

CREATE FUNCTION public.count_mentions() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    WITH named AS (
        SELECT entity_id, CASE TG_OP WHEN 'INSERT' THEN count(*) ELSE -count(*) END AS n
        FROM changed_links GROUP BY entity_id
    ), locked AS MATERIALIZED (
        SELECT id FROM entities WHERE id IN (SELECT entity_id FROM named) ORDER BY id FOR NO KEY UPDATE
    )
    UPDATE entities SET mentions = mentions + n.n FROM named n JOIN locked l ON l.id = n.entity_id
    WHERE entities.id = l.id;
    RETURN NULL;
END $$;

CREATE FUNCTION public.delivery_floor() RETURNS bigint
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'public'
    AS $$
    SELECT coalesce((SELECT convert_from(value, 'UTF8')::bigint FROM node_state WHERE key = 'delivery_floor'), 0)
$$;

CREATE FUNCTION public.dot_product(a public.halfvec, b public.halfvec) RETURNS double precision
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT CASE WHEN avoids_dense_arithmetic() THEN sparse_dot_product(a::real[], b::real[]) ELSE inner_product(a, b) END
$$;

CREATE FUNCTION public.drop_news_digests() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    UPDATE watched_memories SET digest = NULL
    WHERE digest IS NOT NULL AND memory_id = ANY (ARRAY(SELECT id::bytea FROM deleted_rows));
    RETURN NULL;
END $$;

CREATE FUNCTION public.drop_other_vectors() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
DECLARE
    switch reembeddings;
    ids bytea[];
BEGIN
    SELECT * INTO switch FROM reembeddings WHERE settings IS NOT NULL;
    IF FOUND THEN
        SELECT array_agg(memory_id) INTO ids FROM deleted_rows WHERE model = switch.old_model;
        IF ids IS NOT NULL THEN
            DELETE FROM embeddings WHERE memory_id = ANY (ids) AND coalesce(model = switch.new_model, false);
        END IF;
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION public.drop_outdated_vector() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    DELETE FROM embeddings WHERE memory_id = NEW.id AND model = (SELECT new_model FROM reembeddings);
    RETURN NULL;
END $$;

CREATE FUNCTION public.embeddings_changed() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    PERFORM mark_clusters_dirty(ARRAY[OLD.cluster_id]);
    RETURN NULL;
END $$;

CREATE FUNCTION public.embeddings_deleted() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
DECLARE
    ids bigint[];
BEGIN
    SELECT array_agg(DISTINCT cluster_id) INTO ids FROM deleted_rows WHERE cluster_id IS NOT NULL;
    IF ids IS NOT NULL THEN
        PERFORM mark_clusters_dirty(ids);
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION public.erasures_forward() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
DECLARE
    states constant text[] := ARRAY['requested', 'intended', 'quiesced', 'sealed', 'tombstoned', 'removed',
        'purged', 'aggregated', 'snapshotted', 'verified', 'certified', 'closed'];
BEGIN
    IF array_position(states, NEW.state) < array_position(states, OLD.state) THEN
        RAISE EXCEPTION 'an erasure only moves forward' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION public.file_name(sequence text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT split_part(left(sequence, -7), '/', -1)
$$;

CREATE FUNCTION public.first_moment(day text) RETURNS timestamp with time zone
    LANGUAGE sql STABLE
    AS $$
    SELECT (day || right('-01-01', 10 - length(day)))::timestamp AT TIME ZONE 'UTC'
$$;

CREATE FUNCTION public.floors_forward() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF NEW.floor_hlc < OLD.floor_hlc THEN
        RAISE EXCEPTION 'a floor never falls' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION public.has_mark(mark bytea) RETURNS boolean
    LANGUAGE sql STABLE
    SET search_path TO 'pg_catalog', 'public'
    AS $$
    SELECT EXISTS (
        SELECT FROM generations g
        WHERE uuid_send(g.id) = substr(mark, 1, 16) AND int8send(g.marks) >= substr(mark, 17)
          AND g.xmin = g.changed::xid)
$$;

CREATE FUNCTION public.hold_user_memories() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    IF EXISTS (SELECT FROM erasure_holds WHERE released_at IS NULL AND memory_id IS NULL) THEN
        INSERT INTO erasure_holds (hold_id, scope_id, memory_id, ground, placed_by, placed_at, review_at)
        SELECT h.hold_id, h.scope_id, NEW.id, h.ground, h.placed_by, h.placed_at, h.review_at
        FROM scopes s JOIN erasure_holds h ON h.scope_id = s.scope_id AND h.released_at IS NULL AND h.memory_id IS NULL
        WHERE s.user_digest = user_digest(NEW.user_id) AND s.owner_id IN (NEW.agent_id, NEW.project_id)
        FOR SHARE OF h;
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION public.id_key(id bytea) RETURNS bigint
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT ('x' || encode(substr(sha256(id), 1, 8), 'hex'))::bit(64)::bigint
$$;

CREATE FUNCTION public.in_repository(metadata json, source_type text, project_id bytea, visibility text, repository text, unassigned boolean) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT repository IS NULL OR CASE
        WHEN json_typeof(metadata -> 'repository') IS DISTINCT FROM 'string'
            THEN unassigned OR coalesce(source_type, '') NOT IN ('turn', 'session-summary')
        ELSE metadata ->> 'repository' = repository
            OR (project_id IS NOT NULL AND visibility = 'global'
                AND coalesce(source_type, '') NOT IN ('turn', 'session-summary'))
    END
$$;

CREATE FUNCTION public.is_chat_item(source_type text, scope_label text) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN COALESCE(((source_type = 'store-item'::text) AND (split_part(scope_label, '.'::text, 1) = ANY (ARRAY['openai-sessions'::text, 'openai-session-parts'::text]))), false);

CREATE FUNCTION public.is_general(user_id text) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT num_nonnulls(user_id) < 1
$$;

CREATE FUNCTION public.is_global_aspect(aspect bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = aspect AND is_global_text(c.id))
        OR NOT EXISTS (SELECT FROM entity_attributes c WHERE c.aspect_id = aspect);
END $$;

CREATE FUNCTION public.is_global_entity(entity bytea, source bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN is_global_text(source) OR EXISTS (SELECT FROM texts_about(entity) t WHERE is_global_text(t));
END $$;

CREATE FUNCTION public.is_global_text(text_id bytea) RETURNS boolean
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN text_id IS NULL OR EXISTS (SELECT FROM memories m WHERE m.id = text_id AND m.visibility = 'global');
END $$;

CREATE TABLE public.erasure_holds (
    hold_id bigint NOT NULL,
    scope_id bigint,
    memory_id public.memory_id,
    ground text NOT NULL,
    placed_by text NOT NULL,
    placed_at timestamp with time zone DEFAULT now() NOT NULL,
    released_at timestamp with time zone,
    review_at timestamp with time zone,
    CONSTRAINT erasure_holds_check CHECK (((scope_id IS NOT NULL) OR (memory_id IS NOT NULL)))
);

ALTER TABLE ONLY public.erasure_holds REPLICA IDENTITY FULL;

CREATE TABLE public.scopes (
    scope_id bigint NOT NULL,
    kind text NOT NULL,
    ext_id public.id16,
    handle public.digest32 NOT NULL,
    open_epoch integer,
    closed_epoch integer DEFAULT 0 NOT NULL,
    name_handle public.digest32,
    moved_to public.id16,
    moved_hlc bigint,
    user_digest public.id16,
    owner_kind text,
    owner_id public.id16,
    restricted boolean DEFAULT false NOT NULL,
    erased_hlc bigint,
    CONSTRAINT scopes_check CHECK (((open_epoch IS NULL) OR (open_epoch = (closed_epoch + 1)))),
    CONSTRAINT scopes_closed_epoch_check CHECK ((closed_epoch >= 0)),
    CONSTRAINT scopes_kind_check CHECK ((kind = ANY (ARRAY['agent'::text, 'project'::text, 'selection'::text, 'user'::text]))),
    CONSTRAINT scopes_move_check CHECK (((moved_to IS NULL) = (moved_hlc IS NULL)))
);
ALTER TABLE ONLY public.scopes ALTER COLUMN user_digest SET STATISTICS 0;

CREATE FUNCTION public.is_held(memory bytea, agent bytea, project bytea) RETURNS boolean
    LANGUAGE sql STABLE
    RETURN ((EXISTS (SELECT FROM public.erasure_holds h WHERE ((h.released_at IS NULL) AND ((h.memory_id)::bytea = is_held.memory)))) OR (EXISTS (SELECT FROM (public.erasure_holds h JOIN public.scopes s ON ((s.scope_id = h.scope_id))) WHERE ((h.released_at IS NULL) AND (h.scope_id IS NOT NULL) AND ((s.ext_id)::bytea = CASE s.kind WHEN 'agent'::text THEN is_held.agent ELSE is_held.project END)))));

CREATE FUNCTION public.is_restricted(memories bytea[]) RETURNS boolean
    LANGUAGE sql STABLE
    RETURN (EXISTS (SELECT FROM public.memories m WHERE ((m.restricted_at IS NOT NULL) AND ((m.id)::bytea = ANY (is_restricted.memories)))));

CREATE FUNCTION public.item_matches(item jsonb, conditions jsonb) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
    condition jsonb;
    found jsonb;
    wanted jsonb;
    comparison text;
    sign integer;
BEGIN
    FOR place IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        condition := conditions -> place;
        found := item;
        FOR step IN 0 .. jsonb_array_length(condition -> 'path') - 1 LOOP
            found := found #> ARRAY[condition -> 'path' ->> step];
        END LOOP;
        found := coalesce(found, 'null');
        wanted := condition -> 'wanted';
        comparison := condition ->> 'comparison';
        IF comparison IN ('$gt', '$gte', '$lt', '$lte') THEN
            sign := sign(public.json_number(found) - public.json_number(wanted));
            IF sign IS NULL AND jsonb_typeof(found) = 'string' AND jsonb_typeof(wanted) = 'string' THEN
                sign := ((found #>> '{}') COLLATE "C" > (wanted #>> '{}'))::integer
                      - ((found #>> '{}') COLLATE "C" < (wanted #>> '{}'))::integer;
            END IF;
        END IF;
        IF (CASE comparison
            WHEN '$eq' THEN found = wanted
            WHEN '$ne' THEN found <> wanted
            WHEN '$gt' THEN sign > 0
            WHEN '$gte' THEN sign >= 0
            WHEN '$lt' THEN sign < 0
            WHEN '$lte' THEN sign <= 0
            WHEN 'object' THEN jsonb_typeof(found) = 'object'
            WHEN 'array' THEN CASE WHEN jsonb_typeof(found) = 'array' THEN to_jsonb(jsonb_array_length(found)) = wanted END
            END) IS NOT TRUE THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $_$;

CREATE FUNCTION public.item_stamp(metadata json, version bigint) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT least((metadata ->> 'shared') COLLATE "C", lpad(to_hex(version), 16, '0'))
$$;

CREATE FUNCTION public.item_value(content text) RETURNS text
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN (strpos(content, '\u0000'::text) = 0) THEN content ELSE regexp_replace(content, '(?<!\\)((?:\\\\)*)\\u0000'::text, '\1 '::text, 'g'::text) END;

CREATE FUNCTION public.json_number(given jsonb) RETURNS numeric
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN ((jsonb_typeof(given) = 'number'::text) OR ((given #>> '{}'::text[]) ~ '^[-+]?([0-9]{1,200}([.][0-9]{0,200})?|[.][0-9]{1,200})([eE][-+]?[0-9]{1,3})?$'::text)) THEN ((given #>> '{}'::text[]))::numeric ELSE NULL::numeric END;

CREATE FUNCTION public.kept_since(source_type text, scope_label text, created_at timestamp with time zone, restated_at timestamp with time zone, updated_at timestamp with time zone) RETURNS timestamp with time zone
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN ((source_type = 'store-item'::text) AND (NOT public.is_chat_item(source_type, scope_label))) THEN updated_at ELSE COALESCE(restated_at, created_at) END;

CREATE FUNCTION public.ledger_append(p_seq bigint, p_kind text, p_payload bytea, p_leaf bytea, p_prev bytea, p_head bytea, p_root bytea, p_frontier bytea[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'public', 'pg_temp'
    AS $$
DECLARE
    present ledger_head%ROWTYPE;
BEGIN
    SELECT * INTO present FROM ledger_head WHERE singleton FOR UPDATE;
    IF NOT FOUND THEN
        present.size := 0;
        present.last_leaf := decode(repeat('00', 32), 'hex');
    END IF;
    IF p_seq <> present.size + 1 OR p_prev <> present.last_leaf THEN
        RAISE EXCEPTION 'ledger entry % does not follow entry %', p_seq, present.size
            USING ERRCODE = 'serialization_failure';
    END IF;
    INSERT INTO ledger (seq, kind, payload, leaf, head)
    VALUES (p_seq, p_kind, p_payload, p_leaf, p_head);
    INSERT INTO ledger_head (singleton, size, root, last_leaf, frontier)
    VALUES (true, p_seq, p_root, p_leaf, p_frontier)
    ON CONFLICT (singleton) DO UPDATE
        SET size = excluded.size, root = excluded.root, last_leaf = excluded.last_leaf,
            frontier = excluded.frontier;
END $$;

CREATE TABLE public.entity_dependencies (
    id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    source_entity_id public.id16 NOT NULL,
    target_entity_id public.id16 NOT NULL,
    dependency_type text NOT NULL,
    strength real NOT NULL,
    confidence real NOT NULL,
    reason text,
    archived_at timestamp with time zone,
    archived_by text,
    archive_reason text,
    proposal_id public.id16 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    memory_id public.memory_id,
    aspect_id public.id16,
    CONSTRAINT entity_dependencies_confidence_check CHECK (((confidence >= (0)::double precision) AND (confidence <= (1)::double precision))),
    CONSTRAINT entity_dependencies_ends CHECK (((source_entity_id)::bytea <> (target_entity_id)::bytea)),
    CONSTRAINT entity_dependencies_reason CHECK (((dependency_type <> 'related_to'::text) OR (COALESCE(reason, ''::text) ~ '\S'::text))),
    CONSTRAINT entity_dependencies_strength_check CHECK (((strength >= (0)::double precision) AND (strength <= (1)::double precision)))
);
ALTER TABLE ONLY public.entity_dependencies ALTER COLUMN reason SET STATISTICS 0;
ALTER TABLE ONLY public.entity_dependencies ALTER COLUMN archive_reason SET STATISTICS 0;

CREATE FUNCTION public.link_held_at(d public.entity_dependencies, as_of timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT true_at(coalesce((SELECT m.created_at FROM memories m WHERE m.id = d.memory_id), d.created_at),
                   d.archived_at, as_of)
$$;

CREATE FUNCTION public.lock_for_tombstones(ids bytea[]) RETURNS void
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM FROM graphs
    WHERE (agent_id, user_key(user_id)) IN (SELECT agent_id, user_key(user_id) FROM memories WHERE id = ANY (ids))
    ORDER BY graph_id FOR UPDATE;
    PERFORM FROM memories WHERE id = ANY (ids) ORDER BY id FOR UPDATE;
    PERFORM pg_advisory_xact_lock(776115);
END
$$;

CREATE FUNCTION public.mark_clusters_dirty(ids bigint[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
DECLARE
    above bigint[];
    aggregates bytea[];
BEGIN
    PERFORM FROM clusters WHERE cluster_id = ANY (ids) ORDER BY cluster_id FOR NO KEY UPDATE;
    WITH RECURSIVE up AS (
        SELECT cluster_id, parent_id FROM clusters WHERE cluster_id = ANY (ids)
        UNION
        SELECT c.cluster_id, c.parent_id FROM clusters c JOIN up ON c.cluster_id = up.parent_id
    )
    SELECT array_agg(cluster_id ORDER BY cluster_id) INTO above FROM up;
    IF above IS NULL THEN
        RETURN;
    END IF;
    PERFORM FROM clusters WHERE cluster_id = ANY (above) ORDER BY cluster_id FOR NO KEY UPDATE;
    SELECT array_agg(aggregate_id) INTO aggregates FROM clusters
    WHERE cluster_id = ANY (above) AND aggregate_id IS NOT NULL;
    UPDATE clusters SET dirty = true, aggregate_id = NULL
    WHERE cluster_id = ANY (above) AND (NOT dirty OR aggregate_id IS NOT NULL);
    DELETE FROM memories WHERE id = ANY (aggregates);
END $$;

CREATE FUNCTION public.members_forward() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF OLD.status = 'decommissioned' AND NEW.status <> 'decommissioned' THEN
        RAISE EXCEPTION 'a decommissioned member stays out' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION public.memories_changed() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
DECLARE
    ids bigint[];
BEGIN
    SELECT array_agg(DISTINCT cluster_id) INTO ids FROM embeddings
    WHERE memory_id = NEW.id AND cluster_id IS NOT NULL;
    IF ids IS NOT NULL THEN
        PERFORM mark_clusters_dirty(ids);
    END IF;
    RETURN NULL;
END $$;

CREATE TABLE public.tombstones (
    memory_id public.memory_id NOT NULL,
    project_id public.id16,
    hlc bigint NOT NULL,
    origin_node public.id16 NOT NULL,
    home_node public.id16 NOT NULL,
    cause text NOT NULL,
    erasure_id text,
    wire bytea,
    recv_seq bigint NOT NULL,
    created_at timestamp with time zone NOT NULL,
    purged_at timestamp with time zone,
    agent_handle public.digest32 NOT NULL,
    missed_until timestamp with time zone,
    CONSTRAINT tombstones_cause_check CHECK ((cause = ANY (ARRAY['forget'::text, 'erase'::text, 'supersede'::text])))
);

CREATE VIEW public.live_rows AS
 SELECT m.id,
    m.kind,
    m.agent_id,
    m.project_id,
    m.scope_label,
    COALESCE(m.original, m.content) AS content,
    m.normalized_content,
    m.content_hash,
    m.hash_version,
    m.type,
    m.tags,
    m.who,
    m.importance,
    m.pinned,
    m.visibility,
    m.source_type,
    m.source_id,
    m.idempotency_key,
    m.seen_count,
    m.superseded_by,
    m.expires_at,
    m.deleted_at,
    m.announced_at,
    COALESCE(a.n, (0)::bigint) AS access_count,
    m.created_at,
    m.updated_at,
    m.updated_by,
    m.origin_node,
    m.agent_epoch,
    m.project_epoch,
    m.hlc,
    m.first_hlc,
        CASE
            WHEN (m.original IS NOT NULL) THEN m.content
            ELSE NULL::text
        END AS storage_form,
    m.metadata,
    m.sequence,
    m."position",
    m.superseded_at,
    m.dated,
    m.restated_at,
    m.user_id,
    m.corrects,
    m.corrected,
    m.held_from,
    m.stated_in,
    m.stated_as
   FROM (public.memories m
     LEFT JOIN public.memory_accesses a ON (((a.memory_id)::bytea = (m.id)::bytea)))
  WHERE ((m.deleted_at IS NULL) AND (NOT (EXISTS ( SELECT
           FROM public.tombstones t
          WHERE (((t.memory_id)::bytea = (m.id)::bytea) AND ((t.memory_id)::bytea <= (m.id)::bytea))))) AND (NOT (EXISTS ( SELECT
           FROM public.scopes s
          WHERE ((s.closed_epoch > 0) AND ((s.ext_id)::bytea = ANY (ARRAY[(m.agent_id)::bytea, (m.project_id)::bytea])) AND (s.closed_epoch >=
                CASE
                    WHEN ((s.kind = 'agent'::text) AND ((s.ext_id)::bytea = (m.agent_id)::bytea)) THEN m.agent_epoch
                    WHEN ((s.kind = 'project'::text) AND ((s.ext_id)::bytea = (m.project_id)::bytea)) THEN m.project_epoch
                    ELSE NULL::integer
                END))))));

CREATE FUNCTION public.memory_announced(m public.live_rows, project bytea, now timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT m.project_id = project AND m.visibility = 'global' AND m.superseded_by IS NULL
       AND (m.expires_at IS NULL OR m.expires_at > now) AND is_general(m.user_id)
$$;

CREATE FUNCTION public.memory_shared(m public.live_rows, project bytea, now timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT m.project_id = project AND m.visibility = 'global' AND (m.expires_at IS NULL OR m.expires_at > now)
$$;

CREATE FUNCTION public.memory_visible(m public.live_rows, reader bytea, policy text, reader_group bytea[], reader_projects bytea[], reader_project bytea, confined boolean, reader_user text, general boolean, all_users boolean, now timestamp with time zone, with_superseded boolean) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT user_visible(m.user_id, reader_user, general, all_users)
       AND (reader_user IS NULL OR m.user_id IS NOT NULL OR m.visibility = 'global')
       AND (m.expires_at IS NULL OR m.expires_at > now)
       AND (with_superseded OR m.superseded_by IS NULL)
       AND m.visibility <> 'archived'
       AND (m.agent_id = reader
            OR (m.visibility = 'global' AND (policy = 'shared'
                OR (policy = 'group' AND m.agent_id = ANY (reader_group)))))
       AND (m.project_id IS NULL OR m.project_id = ANY (reader_projects))
       AND ((m.agent_id = reader AND NOT confined) OR m.project_id IS NOT DISTINCT FROM reader_project)
$$;

CREATE FUNCTION public.metadata_digest(metadata json) RETURNS bytea
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $$
    SELECT sha256(convert_to(metadata::jsonb::text, 'UTF8'))
$$;

CREATE FUNCTION public.metadata_matches(metadata json, conditions jsonb) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $_$
DECLARE
    given jsonb := metadata;
    found jsonb;
    wanted jsonb;
    comparison text;
    sign integer;
BEGIN
    FOR place IN 0 .. jsonb_array_length(conditions) - 1 LOOP
        found := coalesce(given -> (conditions -> place ->> 0), 'null');
        comparison := conditions -> place ->> 1;
        wanted := conditions -> place -> 2;
        IF comparison IN ('$eq', '$ne') THEN
            IF (found = wanted) <> (comparison = '$eq') THEN
                RETURN false;
            END IF;
            CONTINUE;
        END IF;
        IF comparison IN ('$in', '$nin') THEN
            IF (found IN (SELECT jsonb_array_elements(wanted))) <> (comparison = '$in') THEN
                RETURN false;
            END IF;
            CONTINUE;
        END IF;
        sign := CASE jsonb_typeof(found) || jsonb_typeof(wanted)
            WHEN 'numbernumber' THEN (found > wanted)::integer - (found < wanted)::integer
            WHEN 'stringstring' THEN ((found #>> '{}') COLLATE "C" > (wanted #>> '{}'))::integer
                                   - ((found #>> '{}') COLLATE "C" < (wanted #>> '{}'))::integer
        END;
        IF NOT coalesce(CASE comparison WHEN '$gt' THEN sign > 0 WHEN '$gte' THEN sign >= 0
                                        WHEN '$lt' THEN sign < 0 WHEN '$lte' THEN sign <= 0 END, false) THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $_$;

CREATE FUNCTION public.metadata_passes(metadata json, conditions jsonb) RETURNS boolean
    LANGUAGE sql STABLE PARALLEL SAFE
    AS $$
    SELECT conditions IS NULL
        OR ((required_metadata(conditions) IS NULL
             OR (metadata IS NOT NULL AND metadata::jsonb @> required_metadata(conditions)))
            AND metadata_matches(metadata, conditions))
$$;

CREATE FUNCTION public.note_deletions() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    INSERT INTO deleted_memories (changed, key, deleted_at)
    SELECT pg_current_xact_id(), id_key(id), now() FROM deleted_rows ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

CREATE FUNCTION public.note_topic() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    INSERT INTO changed_topics (changed, topic, noted_at)
    SELECT pg_current_xact_id(), unnest(TG_ARGV), now() ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

CREATE FUNCTION public.user_key(user_id text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT coalesce(sha256(decode(replace(user_id, '\', '\\'), 'escape')), ''::bytea)
$$;

CREATE TABLE public.graphs (
    graph_id integer NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    agent_epoch integer NOT NULL,
    project_epoch integer NOT NULL,
    detected_links text,
    user_id text,
    summary_id bytea,
    dreamed_at timestamp with time zone,
    session_ends integer DEFAULT 0 NOT NULL,
    line_ids bytea[],
    CONSTRAINT graphs_user_id_check CHECK (((octet_length(user_id) >= 1) AND (octet_length(user_id) <= 256)))
);
ALTER TABLE ONLY public.graphs ALTER COLUMN user_id SET STATISTICS 0;

CREATE FUNCTION public.open_graphs(agent bytea, project bytea, projects bytea[], confined boolean, reader_user text, general boolean) RETURNS integer[]
    LANGUAGE sql STABLE PARALLEL SAFE
    BEGIN ATOMIC
 SELECT COALESCE(array_agg(g.graph_id ORDER BY (g.user_id IS NULL), g.graph_id), '{}'::integer[]) AS "coalesce"
    FROM public.graphs g
   WHERE (((g.agent_id)::bytea = open_graphs.agent) AND (public.user_key(g.user_id) = ANY (ARRAY[public.user_key(open_graphs.reader_user),
         CASE
             WHEN open_graphs.general THEN public.user_key(NULL::text)
             ELSE NULL::bytea
         END])) AND ((g.user_id IS NOT NULL) OR open_graphs.general) AND ((NOT open_graphs.confined) OR (NOT ((g.project_id)::bytea IS DISTINCT FROM open_graphs.project))) AND ((g.project_id IS NULL) OR ((g.project_id)::bytea = ANY (open_graphs.projects))) AND (NOT (EXISTS ( SELECT
            FROM public.scopes s
           WHERE ((s.closed_epoch >=
                 CASE s.kind
                     WHEN 'agent'::text THEN g.agent_epoch
                     ELSE g.project_epoch
                 END) AND (((s.kind = 'agent'::text) AND ((s.ext_id)::bytea = (g.agent_id)::bytea)) OR ((s.kind = 'project'::text) AND ((s.ext_id)::bytea = (g.project_id)::bytea))))))));
END;

CREATE FUNCTION public.recipients_forward() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF OLD.status <> 'pending' AND NEW.status = 'pending' THEN
        RAISE EXCEPTION 'a settled recipient stays settled' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION public.record_dependency() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    IF TG_OP = 'INSERT' THEN
        INSERT INTO entity_dependency_history (graph_id, dependency_id, source_entity_id, target_entity_id,
                                               dependency_type, event, reason, proposal_id, created_at)
        SELECT n.graph_id, n.id, n.source_entity_id, n.target_entity_id, n.dependency_type, 'created', n.reason,
               n.proposal_id, n.updated_at
        FROM new_links n;
    ELSIF TG_OP = 'UPDATE' THEN
        INSERT INTO entity_dependency_history (graph_id, dependency_id, source_entity_id, target_entity_id,
                                               dependency_type, event, reason, previous_reason, proposal_id, created_at)
        SELECT n.graph_id, n.id, n.source_entity_id, n.target_entity_id, n.dependency_type, 'updated', n.reason,
               o.reason, n.proposal_id, n.updated_at
        FROM new_links n JOIN old_links o ON o.id = n.id;
    ELSIF coalesce(current_setting('mnemesh.purging', true), '') <> 'on' THEN
        INSERT INTO entity_dependency_history (graph_id, dependency_id, source_entity_id, target_entity_id,
                                               dependency_type, event, reason, proposal_id, created_at)
        SELECT o.graph_id, o.id, o.source_entity_id, o.target_entity_id, o.dependency_type, 'deleted', o.reason,
               o.proposal_id, greatest(now(), o.updated_at)
        FROM old_links o;
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION public.record_id(wire bytea) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN substr(sha256(wire), 1, 16);

CREATE FUNCTION public.refuse_change() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    RAISE EXCEPTION '% on % is refused', TG_OP, TG_TABLE_NAME USING ERRCODE = 'insufficient_privilege';
END $$;

CREATE FUNCTION public.refuse_delete_unless_purging() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF coalesce(current_setting('mnemesh.purging', true), '') <> 'on' THEN
        RAISE EXCEPTION 'DELETE on % is refused', TG_TABLE_NAME USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN OLD;
END $$;

CREATE FUNCTION public.removed_since(marks bytea[], seen bigint[]) RETURNS bigint
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    AS $$
BEGIN
    RETURN (
        SELECT max(removal.stamp) FROM unnest(marks, seen) AS given (mark, seen), LATERAL (
            SELECT f.stamp FROM forgotten_texts f WHERE f.write_mark = given.mark
            UNION ALL SELECT r.stamp FROM removal_marks r WHERE r.mark = given.mark
            UNION ALL SELECT s.erased_hlc FROM scopes s WHERE s.kind = 'user' AND s.handle = given.mark
            OFFSET 0
        ) removal WHERE removal.stamp >= given.seen
    );
END
$$;

CREATE FUNCTION public.replaceable_memories(ids bytea[]) RETURNS bytea[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(776115);
    RETURN ARRAY(
        SELECT m.id::bytea FROM memories m
        WHERE m.id = ANY (ids) AND NOT is_held(m.id, m.agent_id, m.project_id)
          AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = m.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = m.id OFFSET 0));
END
$$;

CREATE FUNCTION public.required_metadata(conditions jsonb) RETURNS jsonb
    LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE
    AS $_$
    SELECT jsonb_object_agg(c ->> 0, c -> 2) FROM jsonb_array_elements(conditions) c
    WHERE c ->> 1 = '$eq' AND jsonb_typeof(c -> 2) IN ('string', 'number', 'boolean')
$_$;

CREATE FUNCTION public.result_ids(result json) RETURNS uuid[]
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ARRAY(SELECT (r.value)::uuid AS value FROM json_each_text(CASE json_typeof(result_ids.result) WHEN 'object'::text THEN (replace((result_ids.result)::text, '\u'::text, '\/'::text))::json ELSE NULL::json END) r(key, value) WHERE ((octet_length(r.value) = 36) AND (r.value ~ '^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$'::text)));

CREATE FUNCTION public.scopes_forward() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF NEW.closed_epoch < OLD.closed_epoch OR NEW.kind <> OLD.kind
       OR (NEW.handle <> OLD.handle AND OLD.closed_epoch > 0) THEN
        RAISE EXCEPTION 'a closed epoch stays closed' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION public.sendable_rows(agents bytea[], visibilities text[], at timestamp with time zone) RETURNS SETOF public.live_rows
    LANGUAGE sql STABLE
    AS $$
    SELECT m.* FROM live_rows m
    WHERE m.kind = 'cell' AND m.agent_id = ANY (agents) AND (m.visibility = ANY (visibilities)
           OR (m.user_id IS NOT NULL AND m.visibility = 'private' AND 'of users' = ANY (visibilities)))
      AND m.source_type IS DISTINCT FROM 'store-item' AND (m.expires_at IS NULL OR m.expires_at > at)
      AND NOT EXISTS (SELECT FROM selected_memories s WHERE s.memory_id = m.id)
      AND NOT EXISTS (SELECT FROM scopes u WHERE u.user_digest = user_digest(m.user_id)
                        AND u.owner_id IN (m.agent_id, m.project_id) AND (u.open_epoch IS NULL OR u.restricted))
      AND NOT EXISTS (SELECT FROM derived_memories d WHERE d.memory_id = m.id AND NOT EXISTS (
          SELECT FROM live_rows s WHERE s.id = d.source_id AND (s.visibility = ANY (visibilities)
           OR (s.user_id IS NOT NULL AND s.visibility = 'private' AND 'of users' = ANY (visibilities)))))
$$;

CREATE FUNCTION public.server_timeline() RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    RETURN left(pg_walfile_name(pg_current_wal_lsn()), 8);
EXCEPTION WHEN OTHERS THEN
    RETURN extract(epoch FROM pg_postmaster_start_time())::text;
END $$;

CREATE FUNCTION public.session_is_held(agent bytea, project bytea, owner text, key text) RETURNS boolean
    LANGUAGE sql STABLE
    RETURN ((EXISTS (SELECT FROM public.erasure_holds WHERE (erasure_holds.released_at IS NULL))) AND (public.is_held(NULL::bytea, agent, project) OR (EXISTS (SELECT FROM public.memories m WHERE ((m.sequence = session_is_held.key) AND (public.user_key(m.user_id) = public.user_key(session_is_held.owner)) AND ((m.agent_id)::bytea = session_is_held.agent) AND public.is_held((m.id)::bytea, (m.agent_id)::bytea, (m.project_id)::bytea))))));

CREATE FUNCTION public.sparse_dot_product(a real[], b real[]) RETURNS double precision
    LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE
    AS $$
BEGIN
    RETURN inner_product(a::sparsevec, b::sparsevec);
END
$$;

CREATE FUNCTION public.stamp_change() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public'
    AS $$
BEGIN
    NEW.changed := pg_current_xact_id();
    RETURN NEW;
END $$;

CREATE FUNCTION public.texts_about(entity bytea) RETURNS SETOF bytea
    LANGUAGE sql STABLE
    AS $$
    SELECT n.memory_id::bytea FROM memory_entity_mentions n WHERE n.entity_id = entity
    UNION ALL
    SELECT c.id FROM entity_aspects p JOIN entity_attributes c ON c.aspect_id = p.id WHERE p.entity_id = entity
    UNION ALL
    SELECT d.memory_id FROM entity_dependencies d WHERE d.source_entity_id = entity
    UNION ALL
    SELECT d.memory_id FROM entity_dependencies d WHERE d.target_entity_id = entity
    UNION ALL
    SELECT a.id FROM epistemic_assertions a WHERE a.entity_id = entity
$$;

CREATE FUNCTION public.true_at(created_at timestamp with time zone, superseded_at timestamp with time zone, as_of timestamp with time zone) RETURNS boolean
    LANGUAGE sql STABLE
    AS $$
    SELECT as_of IS NULL OR (created_at < as_of + interval '1 ms'
                             AND (superseded_at IS NULL OR superseded_at >= as_of + interval '1 ms'))
$$;

CREATE FUNCTION public.undeleted_memories(given public.memory_scope[]) RETURNS bytea[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    wanted record;
BEGIN
    FOR wanted IN SELECT DISTINCT kind, ext_id, handle FROM unnest(given) WHERE ext_id IS NOT NULL ORDER BY 1, 2 LOOP
        PERFORM FROM scopes WHERE kind = wanted.kind AND handle = wanted.handle FOR SHARE;
        CONTINUE WHEN FOUND;
        INSERT INTO scopes (kind, ext_id, handle, open_epoch) VALUES (wanted.kind, wanted.ext_id, wanted.handle, 1)
        ON CONFLICT DO NOTHING;
        PERFORM FROM scopes WHERE kind = wanted.kind AND handle = wanted.handle FOR SHARE;
        IF NOT FOUND THEN
            RETURN '{}';
        END IF;
    END LOOP;
    RETURN ARRAY(
        SELECT g.memory_id FROM unnest(given) g GROUP BY g.memory_id
        HAVING NOT bool_or(
            EXISTS (SELECT FROM scopes s WHERE s.kind = g.kind AND s.handle = g.handle AND s.closed_epoch >= g.epoch)
            OR EXISTS (SELECT FROM fences f WHERE f.scope_kind = g.kind AND f.scope_handle = g.handle
                         AND (f.epoch_floor >= g.epoch OR f.hlc_floor >= g.hlc)))
           AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = g.memory_id OFFSET 0));
END
$$;

CREATE FUNCTION public.unknown_memories(ids bytea[]) RETURNS bytea[]
    LANGUAGE plpgsql
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared(776115);
    RETURN ARRAY(
        SELECT g.id FROM unnest(ids) AS g (id)
        WHERE NOT EXISTS (SELECT FROM memories m WHERE m.id = g.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM diffs d WHERE d.memory_id = g.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM tombstones t WHERE t.memory_id = g.id OFFSET 0)
          AND NOT EXISTS (SELECT FROM withdrawals w WHERE w.memory_id = g.id OFFSET 0));
END
$$;

CREATE FUNCTION public.user_digest(user_id text) RETURNS bytea
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN substr(sha256(decode(replace(user_id, '\'::text, '\\'::text), 'escape'::text)), 1, 16);

CREATE FUNCTION public.user_visible(owner text, reader_user text, general boolean, all_users boolean) RETURNS boolean
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$
    SELECT owner = reader_user OR (general AND is_general(owner)) OR (all_users AND (general OR owner IS NOT NULL))
$$;

CREATE FUNCTION public.wal_position() RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF pg_is_in_recovery() THEN
        RETURN (pg_last_wal_replay_lsn() - '0/0')::bigint;
    END IF;
    RETURN (pg_current_wal_flush_lsn() - '0/0')::bigint;
EXCEPTION WHEN OTHERS THEN
    RETURN NULL;
END $$;

CREATE FUNCTION public.walked_memories(steps public.walk_step[]) RETURNS bytea[]
    LANGUAGE plpgsql STABLE
    SET plan_cache_mode TO 'force_generic_plan'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN ARRAY(SELECT w.memory_id FROM unnest(steps) w WHERE EXISTS (SELECT FROM seen s WHERE s.diff_id = w.diff_id OFFSET 0));
END
$$;

CREATE FUNCTION public.witnessed_forward() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog'
    AS $$
BEGIN
    IF NEW.size < OLD.size THEN
        RAISE EXCEPTION 'a witnessed head never shrinks' USING ERRCODE = 'check_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION public.witnessed_keep() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'public', 'pg_temp'
    AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM ledger_forks f
                   WHERE f.log_id = OLD.log_id AND f.settled_at IS NOT NULL AND f.xmin = pg_current_xact_id()::xid) THEN
        RAISE EXCEPTION 'DELETE on % is refused', TG_TABLE_NAME USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN OLD;
END $$;

CREATE TABLE public.a2a_tasks (
    task_id text NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    state text NOT NULL,
    payload jsonb DEFAULT '{}'::jsonb NOT NULL,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    user_id text,
    CONSTRAINT a2a_tasks_user_id_check CHECK (((octet_length(user_id) >= 1) AND (octet_length(user_id) <= 256)))
);
ALTER TABLE ONLY public.a2a_tasks ALTER COLUMN payload SET STATISTICS 0;
ALTER TABLE ONLY public.a2a_tasks ALTER COLUMN user_id SET STATISTICS 0;

CREATE TABLE public.agent_cards (
    agent_id public.id16 NOT NULL,
    project_id public.id16 NOT NULL,
    home_node public.id16 NOT NULL,
    public_key public.digest32 NOT NULL,
    hlc bigint NOT NULL,
    wire bytea NOT NULL,
    agent_handle public.digest32 NOT NULL,
    name text,
    policy_group text,
    reads_only_group boolean DEFAULT false NOT NULL
);
ALTER TABLE ONLY public.agent_cards ALTER COLUMN wire SET STATISTICS 0;
ALTER TABLE ONLY public.agent_cards ALTER COLUMN name SET STATISTICS 0;
ALTER TABLE ONLY public.agent_cards ALTER COLUMN policy_group SET STATISTICS 0;

CREATE TABLE public.agents (
    agent_id public.id16 NOT NULL,
    name text NOT NULL,
    description text DEFAULT ''::text NOT NULL,
    read_policy text DEFAULT 'isolated'::text NOT NULL,
    policy_group text,
    project_id public.id16,
    delivered bigint DEFAULT public.delivery_floor() NOT NULL,
    purged_number bigint DEFAULT 0 NOT NULL,
    purged_at timestamp with time zone,
    retired boolean DEFAULT false NOT NULL,
    lost_numbers int8multirange DEFAULT int8multirange(int8range((0)::bigint, public.delivery_floor(), '()'::text)) NOT NULL,
    serves_users boolean DEFAULT false NOT NULL,
    CONSTRAINT agents_check CHECK (((read_policy <> 'group'::text) OR (policy_group IS NOT NULL))),
    CONSTRAINT agents_read_policy_check CHECK ((read_policy = ANY (ARRAY['isolated'::text, 'shared'::text, 'group'::text])))
);
ALTER TABLE ONLY public.agents ALTER COLUMN name SET STATISTICS 0;
ALTER TABLE ONLY public.agents ALTER COLUMN description SET STATISTICS 0;

CREATE TABLE public.entities (
    id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    name text NOT NULL,
    canonical_name text NOT NULL,
    entity_type text NOT NULL,
    description text,
    pinned_at timestamp with time zone,
    archived_at timestamp with time zone,
    archived_by text,
    archive_reason text,
    proposal_id public.id16 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    mentions integer DEFAULT 0 NOT NULL,
    summary_id bytea,
    last_synthesized_at timestamp with time zone,
    dreamed_claims text,
    source_id bytea
);
ALTER TABLE ONLY public.entities ALTER COLUMN description SET STATISTICS 0;
ALTER TABLE ONLY public.entities ALTER COLUMN archive_reason SET STATISTICS 0;

CREATE TABLE public.epistemic_assertions (
    id public.memory_id NOT NULL,
    graph_id integer NOT NULL,
    entity_id public.id16 NOT NULL,
    claim_id public.memory_id,
    predicate text NOT NULL,
    confidence real NOT NULL,
    proposal_id public.id16 NOT NULL,
    CONSTRAINT epistemic_assertions_confidence_check CHECK (((confidence >= (0)::double precision) AND (confidence <= (1)::double precision)))
);

CREATE VIEW public.assertions AS
 SELECT a.id,
    a.graph_id,
    a.entity_id,
    e.name AS entity_name,
    a.claim_id,
    a.predicate,
    a.confidence,
    a.proposal_id,
    m.who AS speaker,
    m.created_at AS asserted_at,
    m.superseded_by,
    m.updated_at,
        CASE
            WHEN ((m.deleted_at IS NULL) AND ((m.expires_at IS NULL) OR (m.expires_at > now()))) THEN m.content
            ELSE NULL::text
        END AS content,
        CASE
            WHEN ((m.deleted_at IS NOT NULL) OR (m.expires_at <= now()) OR (m.visibility = 'archived'::text)) THEN 'archived'::text
            WHEN (m.superseded_by IS NOT NULL) THEN 'superseded'::text
            ELSE 'active'::text
        END AS status
   FROM ((public.epistemic_assertions a
     JOIN public.memory_rows m ON (((m.id)::bytea = (a.id)::bytea)))
     JOIN public.entities e ON (((e.id)::bytea = (a.entity_id)::bytea)));

CREATE TABLE public.changed_topics (
    changed xid8 NOT NULL,
    topic text NOT NULL,
    noted_at timestamp with time zone NOT NULL
);

CREATE TABLE public.clusters (
    cluster_id bigint NOT NULL,
    level smallint DEFAULT 1 NOT NULL,
    model text NOT NULL,
    project_id public.id16,
    parent_id bigint,
    centroid public.vector,
    size integer NOT NULL,
    dirty boolean DEFAULT true NOT NULL,
    aggregate_id public.memory_id,
    computed_at timestamp with time zone,
    CONSTRAINT clusters_check CHECK ((dirty OR ((centroid IS NOT NULL) AND (size > 0) AND (computed_at IS NOT NULL)))),
    CONSTRAINT clusters_check1 CHECK (((aggregate_id IS NULL) OR ((project_id IS NOT NULL) AND (NOT dirty)))),
    CONSTRAINT clusters_check2 CHECK (((level = 1) OR (project_id IS NOT NULL))),
    CONSTRAINT clusters_level_check CHECK (((level >= 1) AND (level <= 3)))
)
WITH (toast_tuple_target='8160');
ALTER TABLE ONLY public.clusters ALTER COLUMN centroid SET STATISTICS 0;

ALTER TABLE public.clusters ALTER COLUMN cluster_id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.clusters_cluster_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.deleted_memories (
    changed xid8 NOT NULL,
    key bigint NOT NULL,
    deleted_at timestamp with time zone NOT NULL
);

CREATE TABLE public.deliveries (
    seq bigint NOT NULL,
    diff_id public.digest32,
    memory_id public.memory_id NOT NULL,
    project_id public.id16,
    recipient_kind text NOT NULL,
    recipient public.id16 NOT NULL,
    status text NOT NULL,
    at timestamp with time zone NOT NULL,
    number bigint,
    passed_over boolean DEFAULT false NOT NULL,
    CONSTRAINT deliveries_recipient_kind_check CHECK ((recipient_kind = ANY (ARRAY['peer'::text, 'agent'::text]))),
    CONSTRAINT deliveries_status_check CHECK ((status = ANY (ARRAY['intent'::text, 'stored'::text, 'relayed'::text, 'served'::text, 'dup'::text, 'timeout'::text, 'refused'::text])))
);

ALTER TABLE public.deliveries ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.deliveries_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.derived_memories (
    memory_id public.memory_id NOT NULL,
    source_id public.memory_id NOT NULL,
    graph_id integer NOT NULL,
    is_quoted boolean DEFAULT false NOT NULL
);

CREATE TABLE public.diff_marks (
    diff_id public.digest32 NOT NULL,
    mark text NOT NULL,
    CONSTRAINT diff_marks_mark_check CHECK ((mark = ANY (ARRAY['promoted'::text, 'consolidated'::text])))
);

CREATE SEQUENCE public.recv_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

CREATE TABLE public.diffs (
    diff_id public.digest32 NOT NULL,
    kind text NOT NULL,
    project_id public.id16 NOT NULL,
    agent_id public.id16 NOT NULL,
    agent_epoch integer NOT NULL,
    project_epoch integer NOT NULL,
    memory_id public.memory_id NOT NULL,
    origin_node public.id16 NOT NULL,
    hlc bigint NOT NULL,
    model text NOT NULL,
    q8 bytea NOT NULL,
    body bytea NOT NULL,
    sig bytea NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    drop_after timestamp with time zone NOT NULL,
    seq bigint DEFAULT nextval('public.recv_seq'::regclass) NOT NULL,
    CONSTRAINT diffs_check CHECK ((drop_after > expires_at)),
    CONSTRAINT diffs_kind_check CHECK ((kind = ANY (ARRAY['add'::text, 'revise'::text, 'promote'::text]))),
    CONSTRAINT diffs_sig_check CHECK ((octet_length(sig) = 64))
);
ALTER TABLE ONLY public.diffs ALTER COLUMN q8 SET STATISTICS 0;
ALTER TABLE ONLY public.diffs ALTER COLUMN body SET STATISTICS 0;

CREATE TABLE public.embeddings (
    memory_id public.memory_id NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    model text NOT NULL,
    vector public.halfvec NOT NULL,
    cluster_id bigint
)
WITH (toast_tuple_target='8160');
ALTER TABLE ONLY public.embeddings ALTER COLUMN vector SET STATISTICS 0;

CREATE TABLE public.entity_aliases (
    id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    entity_id public.id16 NOT NULL,
    alias text NOT NULL,
    canonical_alias text NOT NULL,
    proposal_id public.id16 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    source_id bytea
);

CREATE TABLE public.entity_aspects (
    id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    entity_id public.id16 NOT NULL,
    name text NOT NULL,
    canonical_name text NOT NULL,
    weight real NOT NULL,
    archived_at timestamp with time zone,
    archived_by text,
    archive_reason text,
    proposal_id public.id16 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    confirmed_at timestamp with time zone,
    decayed_at timestamp with time zone,
    CONSTRAINT entity_aspects_weight_check CHECK (((weight >= (0)::double precision) AND (weight <= (1)::double precision)))
);
ALTER TABLE ONLY public.entity_aspects ALTER COLUMN archive_reason SET STATISTICS 0;

CREATE TABLE public.entity_communities (
    entity_id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    community_id public.id16 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL
);

CREATE TABLE public.entity_comparisons (
    id bigint NOT NULL,
    graph_id integer NOT NULL,
    entity_id public.id16 NOT NULL,
    won boolean NOT NULL,
    margin real NOT NULL,
    created_at timestamp with time zone NOT NULL,
    CONSTRAINT entity_comparisons_margin_check CHECK (((margin >= ('-1'::integer)::double precision) AND (margin <= (1)::double precision)))
);

ALTER TABLE public.entity_comparisons ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.entity_comparisons_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.entity_dependency_history (
    id bigint NOT NULL,
    graph_id integer NOT NULL,
    dependency_id public.id16 NOT NULL,
    source_entity_id public.id16 NOT NULL,
    target_entity_id public.id16 NOT NULL,
    dependency_type text NOT NULL,
    event text NOT NULL,
    reason text,
    previous_reason text,
    proposal_id public.id16 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    CONSTRAINT entity_dependency_history_event_check CHECK ((event = ANY (ARRAY['created'::text, 'updated'::text, 'deleted'::text])))
);
ALTER TABLE ONLY public.entity_dependency_history ALTER COLUMN reason SET STATISTICS 0;
ALTER TABLE ONLY public.entity_dependency_history ALTER COLUMN previous_reason SET STATISTICS 0;

ALTER TABLE public.entity_dependency_history ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.entity_dependency_history_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.erased_imports (
    id_mark bytea NOT NULL,
    erasure_id text NOT NULL,
    agent_mark bytea,
    owner_mark bytea,
    wrapped_key bytea,
    marks bytea[]
);
ALTER TABLE ONLY public.erased_imports ALTER COLUMN marks SET STATISTICS 0;

CREATE TABLE public.erasure_batches (
    erasure_id text NOT NULL,
    tier text NOT NULL,
    n bigint NOT NULL,
    plan text NOT NULL,
    rids text[] NOT NULL,
    leaves bytea NOT NULL,
    removed boolean DEFAULT false NOT NULL
);
ALTER TABLE ONLY public.erasure_batches ALTER COLUMN rids SET STATISTICS 0;
ALTER TABLE ONLY public.erasure_batches ALTER COLUMN rids SET STORAGE EXTERNAL;
ALTER TABLE ONLY public.erasure_batches ALTER COLUMN leaves SET STATISTICS 0;
ALTER TABLE ONLY public.erasure_batches ALTER COLUMN leaves SET STORAGE EXTERNAL;

ALTER TABLE public.erasure_batches ALTER COLUMN n ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.erasure_batches_n_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.erasure_documents (
    sha256 public.digest32 NOT NULL,
    erasure_id text NOT NULL,
    doc text NOT NULL,
    node_id public.id16 NOT NULL,
    n integer DEFAULT 0 NOT NULL,
    envelope bytea NOT NULL,
    ledger_seq bigint,
    CONSTRAINT erasure_documents_doc_check CHECK ((doc = ANY (ARRAY['certificate'::text, 'receipt'::text, 'closure'::text, 'addendum'::text, 'notice'::text, 'absence'::text])))
);
ALTER TABLE ONLY public.erasure_documents ALTER COLUMN envelope SET STORAGE MAIN;

ALTER TABLE public.erasure_holds ALTER COLUMN hold_id ADD GENERATED BY DEFAULT AS IDENTITY (
    SEQUENCE NAME public.erasure_holds_hold_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.erasure_items (
    erasure_id text NOT NULL,
    tier text NOT NULL,
    rid text,
    leaf public.digest32 NOT NULL
);
ALTER TABLE ONLY public.erasure_items ALTER COLUMN rid SET STATISTICS 0;

CREATE TABLE public.erasure_leaves (
    erasure_id text NOT NULL,
    tier text NOT NULL,
    leaves bytea NOT NULL
);

CREATE TABLE public.erasure_recipients (
    erasure_id text NOT NULL,
    node_id public.id16 NOT NULL,
    status text NOT NULL,
    source text NOT NULL,
    receipt_sha256 public.digest32,
    settled_at timestamp with time zone,
    CONSTRAINT erasure_recipients_source_check CHECK ((source = ANY (ARRAY['member'::text, 'holder'::text, 'forwarded'::text, 'repair'::text]))),
    CONSTRAINT erasure_recipients_status_check CHECK ((status = ANY (ARRAY['pending'::text, 'acked'::text, 'never_had'::text, 'partial'::text, 'expelled'::text, 'unreachable'::text])))
);

CREATE TABLE public.erasure_requests (
    request_hmac public.digest32 NOT NULL,
    erasure_id text NOT NULL
);

CREATE TABLE public.erasures (
    erasure_id text NOT NULL,
    scope_id bigint NOT NULL,
    epoch integer NOT NULL,
    role text NOT NULL,
    state text NOT NULL,
    basis text NOT NULL,
    request_digest public.digest32,
    requester text,
    requested_at timestamp with time zone NOT NULL,
    due_by timestamp with time zone NOT NULL,
    started_at timestamp with time zone NOT NULL,
    completed_at timestamp with time zone,
    config jsonb DEFAULT '{}'::jsonb NOT NULL,
    verification jsonb,
    tiers jsonb,
    plan_root public.digest32,
    removal_root public.digest32,
    intent_seq bigint NOT NULL,
    notice_sha256 public.digest32,
    requested_by text,
    sealed_name bytea,
    name_until timestamp with time zone,
    CONSTRAINT erasures_check CHECK (((completed_at IS NULL) OR (completed_at >= started_at))),
    CONSTRAINT erasures_role_check CHECK ((role = ANY (ARRAY['origin'::text, 'peer'::text]))),
    CONSTRAINT erasures_state_check CHECK ((state = ANY (ARRAY['requested'::text, 'intended'::text, 'quiesced'::text, 'sealed'::text, 'tombstoned'::text, 'removed'::text, 'purged'::text, 'aggregated'::text, 'snapshotted'::text, 'verified'::text, 'certified'::text, 'closed'::text])))
);

CREATE TABLE public.fences (
    scope_kind text NOT NULL,
    scope_handle public.digest32 NOT NULL,
    epoch_floor integer NOT NULL,
    hlc_floor bigint NOT NULL,
    erasure_id text NOT NULL,
    wire bytea NOT NULL,
    hlc bigint NOT NULL,
    recv_seq bigint NOT NULL,
    projects bytea[] NOT NULL,
    home public.id16,
    CONSTRAINT fences_scope_kind_check CHECK ((scope_kind = ANY (ARRAY['agent'::text, 'project'::text, 'selection'::text, 'user'::text])))
);

CREATE TABLE public.followers (
    run bytea NOT NULL,
    name text NOT NULL,
    role text NOT NULL,
    beat bigint DEFAULT 0 NOT NULL,
    lease_ms bigint DEFAULT 0 NOT NULL,
    asked bytea,
    answered bytea,
    erasing text[] DEFAULT '{}'::text[] NOT NULL,
    CONSTRAINT followers_role_check CHECK ((role = ANY (ARRAY['reader'::text, 'standby'::text, 'active'::text])))
);

CREATE TABLE public.forgotten_texts (
    id bigint NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    user_id text,
    write_mark bytea NOT NULL,
    key_mark bytea,
    session_mark bytea,
    turn_mark bytea,
    "position" integer,
    said_at timestamp with time zone,
    stamp bigint NOT NULL,
    expires_at timestamp with time zone NOT NULL
);
ALTER TABLE ONLY public.forgotten_texts ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE ONLY public.forgotten_texts ALTER COLUMN write_mark SET STATISTICS 0;
ALTER TABLE ONLY public.forgotten_texts ALTER COLUMN turn_mark SET STATISTICS 0;

ALTER TABLE public.forgotten_texts ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.forgotten_texts_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.generations (
    server timestamp with time zone NOT NULL,
    database oid NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    marks bigint DEFAULT 1 NOT NULL,
    changed xid8 DEFAULT pg_current_xact_id() NOT NULL
);

CREATE TABLE public.gossip_floors (
    project_id public.id16 NOT NULL,
    floor_hlc bigint NOT NULL
);

CREATE TABLE public.memory_entity_mentions (
    memory_id public.memory_id NOT NULL,
    entity_id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    merged_from public.id16
);

CREATE TABLE public.memory_hints (
    memory_id public.memory_id NOT NULL,
    number integer NOT NULL,
    graph_id integer NOT NULL,
    hint text NOT NULL,
    terms text[] NOT NULL,
    words integer NOT NULL,
    CONSTRAINT memory_hints_words_check CHECK ((words > 0))
);
ALTER TABLE ONLY public.memory_hints ALTER COLUMN hint SET STATISTICS 0;
ALTER TABLE ONLY public.memory_hints ALTER COLUMN terms SET STATISTICS 0;

CREATE TABLE public.ontology_contradictions (
    id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    left_id public.memory_id NOT NULL,
    right_id public.memory_id NOT NULL,
    reason text NOT NULL,
    detected_at timestamp with time zone NOT NULL,
    CONSTRAINT ontology_contradictions_check CHECK (((left_id)::bytea < (right_id)::bytea))
);
ALTER TABLE ONLY public.ontology_contradictions ALTER COLUMN reason SET STATISTICS 0;

CREATE TABLE public.ontology_proposals (
    id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    operation text NOT NULL,
    status text NOT NULL,
    payload json NOT NULL,
    confidence real NOT NULL,
    rationale text NOT NULL,
    evidence json NOT NULL,
    risk text,
    source_kind text,
    source_id text,
    source_path text,
    source_root text,
    created_by text NOT NULL,
    settled_by text,
    result json,
    memory_ids bytea[] NOT NULL,
    created_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    CONSTRAINT ontology_proposals_confidence_check CHECK (((confidence >= (0)::double precision) AND (confidence <= (1)::double precision))),
    CONSTRAINT ontology_proposals_status_check CHECK ((status = ANY (ARRAY['pending'::text, 'applied'::text, 'rejected'::text, 'failed'::text])))
);
ALTER TABLE ONLY public.ontology_proposals ALTER COLUMN rationale SET STATISTICS 0;
ALTER TABLE ONLY public.ontology_proposals ALTER COLUMN source_id SET STATISTICS 0;
ALTER TABLE ONLY public.ontology_proposals ALTER COLUMN source_path SET STATISTICS 0;
ALTER TABLE ONLY public.ontology_proposals ALTER COLUMN source_root SET STATISTICS 0;

CREATE TABLE public.task_meta (
    entity_id public.id16 NOT NULL,
    graph_id integer NOT NULL,
    status text NOT NULL,
    expires_at timestamp with time zone,
    retention_until timestamp with time zone,
    completed_at timestamp with time zone,
    CONSTRAINT task_meta_status_check CHECK ((status = ANY (ARRAY['open'::text, 'in_progress'::text, 'blocked'::text, 'done'::text, 'cancelled'::text])))
);

CREATE VIEW public.graph_records AS
 SELECT 'graphs'::text AS place,
    graphs.graph_id,
    (graphs.graph_id)::text AS rid
   FROM public.graphs
UNION ALL
 SELECT 'entities'::text AS place,
    entities.graph_id,
    encode((entities.id)::bytea, 'hex'::text) AS rid
   FROM public.entities
UNION ALL
 SELECT 'entity_aliases'::text AS place,
    entity_aliases.graph_id,
    encode((entity_aliases.id)::bytea, 'hex'::text) AS rid
   FROM public.entity_aliases
UNION ALL
 SELECT 'entity_aspects'::text AS place,
    entity_aspects.graph_id,
    encode((entity_aspects.id)::bytea, 'hex'::text) AS rid
   FROM public.entity_aspects
UNION ALL
 SELECT 'entity_attributes'::text AS place,
    entity_attributes.graph_id,
    encode((entity_attributes.id)::bytea, 'hex'::text) AS rid
   FROM public.entity_attributes
UNION ALL
 SELECT 'ontology_contradictions'::text AS place,
    ontology_contradictions.graph_id,
    encode((ontology_contradictions.id)::bytea, 'hex'::text) AS rid
   FROM public.ontology_contradictions
UNION ALL
 SELECT 'epistemic_assertions'::text AS place,
    epistemic_assertions.graph_id,
    encode((epistemic_assertions.id)::bytea, 'hex'::text) AS rid
   FROM public.epistemic_assertions
UNION ALL
 SELECT 'entity_dependencies'::text AS place,
    entity_dependencies.graph_id,
    encode((entity_dependencies.id)::bytea, 'hex'::text) AS rid
   FROM public.entity_dependencies
UNION ALL
 SELECT 'entity_dependency_history'::text AS place,
    entity_dependency_history.graph_id,
    (entity_dependency_history.id)::text AS rid
   FROM public.entity_dependency_history
UNION ALL
 SELECT 'ontology_proposals'::text AS place,
    ontology_proposals.graph_id,
    encode((ontology_proposals.id)::bytea, 'hex'::text) AS rid
   FROM public.ontology_proposals
UNION ALL
 SELECT 'memory_entity_mentions'::text AS place,
    memory_entity_mentions.graph_id,
    encode(((memory_entity_mentions.memory_id)::bytea || (memory_entity_mentions.entity_id)::bytea), 'hex'::text) AS rid
   FROM public.memory_entity_mentions
UNION ALL
 SELECT 'derived_memories'::text AS place,
    derived_memories.graph_id,
    encode(((derived_memories.memory_id)::bytea || (derived_memories.source_id)::bytea), 'hex'::text) AS rid
   FROM public.derived_memories
UNION ALL
 SELECT 'task_meta'::text AS place,
    task_meta.graph_id,
    encode((task_meta.entity_id)::bytea, 'hex'::text) AS rid
   FROM public.task_meta
UNION ALL
 SELECT 'entity_communities'::text AS place,
    entity_communities.graph_id,
    encode((entity_communities.entity_id)::bytea, 'hex'::text) AS rid
   FROM public.entity_communities
UNION ALL
 SELECT 'entity_comparisons'::text AS place,
    entity_comparisons.graph_id,
    encode(int8send(entity_comparisons.id), 'hex'::text) AS rid
   FROM public.entity_comparisons
UNION ALL
 SELECT 'memory_hints'::text AS place,
    memory_hints.graph_id,
    encode(((memory_hints.memory_id)::bytea || int4send(memory_hints.number)), 'hex'::text) AS rid
   FROM public.memory_hints;

ALTER TABLE public.graphs ALTER COLUMN graph_id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.graphs_graph_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.holders (
    memory_id public.memory_id NOT NULL,
    peer_id public.id16 NOT NULL,
    project_id public.id16 NOT NULL,
    agent_id public.id16 NOT NULL,
    state text NOT NULL,
    CONSTRAINT holders_state_check CHECK ((state = ANY (ARRAY['possible'::text, 'stored'::text, 'none'::text, 'purged'::text])))
);

CREATE TABLE public.horizons (
    project_id public.id16 NOT NULL,
    joined_ms bigint NOT NULL,
    synced_ms bigint NOT NULL,
    horizon_ms bigint DEFAULT 0 NOT NULL
);

CREATE TABLE public.issued_tokens (
    token_id text NOT NULL,
    role text NOT NULL,
    scope_id bigint,
    label text NOT NULL,
    created_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    revoked_at timestamp with time zone,
    user_id text,
    first_used_at timestamp with time zone,
    last_used_at timestamp with time zone,
    secret_digest bytea,
    CONSTRAINT issued_tokens_user_id_check CHECK (((octet_length(user_id) >= 1) AND (octet_length(user_id) <= 256)))
);
ALTER TABLE ONLY public.issued_tokens ALTER COLUMN user_id SET STATISTICS 0;

CREATE VIEW public.items AS
 SELECT id,
    kind,
    agent_id,
    project_id,
    scope_label,
    content,
    normalized_content,
    content_hash,
    hash_version,
    type,
    tags,
    who,
    importance,
    pinned,
    visibility,
    source_type,
    source_id,
    idempotency_key,
    seen_count,
    superseded_by,
    expires_at,
    deleted_at,
    announced_at,
    access_count,
    created_at,
    updated_at,
    updated_by,
    origin_node,
    agent_epoch,
    project_epoch,
    hlc,
    first_hlc,
    storage_form,
    metadata,
    sequence,
    "position",
    superseded_at,
    dated,
    restated_at,
    user_id,
    corrects,
    corrected,
    held_from,
    stated_in,
    stated_as
   FROM public.live_rows
  WHERE ((source_type = 'store-item'::text) AND (content_hash IS NOT NULL) AND (visibility <> 'archived'::text) AND (superseded_by IS NULL));

CREATE TABLE public.ledger (
    seq bigint NOT NULL,
    kind text NOT NULL,
    payload bytea NOT NULL,
    leaf public.digest32 NOT NULL,
    head bytea NOT NULL
);

CREATE TABLE public.ledger_copies (
    node_id public.id16 NOT NULL,
    seq bigint NOT NULL,
    leaf public.digest32 NOT NULL,
    sealed bytea NOT NULL
);

CREATE TABLE public.ledger_forks (
    log_id public.digest32 NOT NULL,
    size bigint NOT NULL,
    root public.digest32 NOT NULL,
    head bytea NOT NULL,
    rival bytea NOT NULL,
    seen_at timestamp with time zone NOT NULL,
    settled_at timestamp with time zone
);

CREATE TABLE public.ledger_head (
    singleton boolean NOT NULL,
    size bigint NOT NULL,
    root public.digest32 NOT NULL,
    last_leaf public.digest32 NOT NULL,
    frontier bytea[] NOT NULL,
    CONSTRAINT ledger_head_singleton_check CHECK (singleton)
);

CREATE TABLE public.members (
    project_id public.id16 NOT NULL,
    node_id public.id16 NOT NULL,
    status text DEFAULT 'alive'::text NOT NULL,
    CONSTRAINT members_status_check CHECK ((status = ANY (ARRAY['alive'::text, 'suspect'::text, 'dead'::text, 'decommissioned'::text])))
);

CREATE TABLE public.memory_history (
    id bigint NOT NULL,
    memory_id public.memory_id NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    event text NOT NULL,
    old_content text,
    new_content text,
    changed_by text NOT NULL,
    reason text,
    metadata jsonb DEFAULT '{}'::jsonb NOT NULL,
    created_at timestamp with time zone NOT NULL,
    user_id text,
    marks bytea[],
    CONSTRAINT memory_history_event_check CHECK ((event = ANY (ARRAY['created'::text, 'updated'::text, 'deleted'::text, 'recovered'::text, 'merged'::text, 'none'::text, 'split'::text]))),
    CONSTRAINT memory_history_user_id_check CHECK (((octet_length(user_id) >= 1) AND (octet_length(user_id) <= 256)))
);
ALTER TABLE ONLY public.memory_history ALTER COLUMN old_content SET STATISTICS 0;
ALTER TABLE ONLY public.memory_history ALTER COLUMN new_content SET STATISTICS 0;
ALTER TABLE ONLY public.memory_history ALTER COLUMN changed_by SET STATISTICS 0;
ALTER TABLE ONLY public.memory_history ALTER COLUMN reason SET STATISTICS 0;
ALTER TABLE ONLY public.memory_history ALTER COLUMN metadata SET STATISTICS 0;
ALTER TABLE ONLY public.memory_history ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE ONLY public.memory_history ALTER COLUMN marks SET STATISTICS 0;

ALTER TABLE public.memory_history ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.memory_history_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.memory_jobs (
    id bigint NOT NULL,
    memory_id public.memory_id,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    kind text NOT NULL,
    status text DEFAULT 'pending'::text NOT NULL,
    payload jsonb DEFAULT '{}'::jsonb NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    created_at timestamp with time zone NOT NULL,
    completed_at timestamp with time zone,
    failed_at timestamp with time zone,
    target_id public.memory_id,
    CONSTRAINT memory_jobs_status_check CHECK ((status = ANY (ARRAY['pending'::text, 'leased'::text, 'completed'::text, 'dead'::text])))
);
ALTER TABLE ONLY public.memory_jobs ALTER COLUMN payload SET STATISTICS 0;

ALTER TABLE public.memory_jobs ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.memory_jobs_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.model_usage (
    day date NOT NULL,
    tokens bigint NOT NULL
);

CREATE TABLE public.node_files (
    id bytea NOT NULL,
    sealed bytea NOT NULL,
    version bigint NOT NULL
);

CREATE TABLE public.node_lease (
    is_single boolean DEFAULT true NOT NULL,
    term bigint DEFAULT 0 NOT NULL,
    holder text DEFAULT ''::text NOT NULL,
    heir text DEFAULT ''::text NOT NULL,
    name text DEFAULT ''::text NOT NULL,
    seconds double precision DEFAULT 0 NOT NULL,
    renewals bigint DEFAULT 0 NOT NULL,
    CONSTRAINT node_lease_is_single_check CHECK (is_single)
);

CREATE TABLE public.node_state (
    key text NOT NULL,
    value bytea NOT NULL
);

CREATE TABLE public.officer_orders (
    id public.id16 NOT NULL,
    kind text NOT NULL,
    number bigint NOT NULL,
    header bytea NOT NULL,
    wire bytea NOT NULL,
    signer public.id16 NOT NULL,
    is_authentic boolean NOT NULL,
    granted bytea[] NOT NULL,
    placed_by text NOT NULL,
    ended_at timestamp with time zone,
    user_digest public.id16,
    sealed_user bytea,
    listed bytea[],
    size integer NOT NULL,
    homes bytea[],
    step bytea,
    covered bytea[] DEFAULT '{}'::bytea[] NOT NULL,
    hidden bytea[] DEFAULT '{}'::bytea[] NOT NULL,
    verdict text,
    changed integer DEFAULT 0 NOT NULL,
    CONSTRAINT officer_orders_kind_check CHECK ((kind = ANY (ARRAY['hold'::text, 'restriction'::text]))),
    CONSTRAINT officer_orders_verdict_check CHECK ((verdict = ANY (ARRAY['confirmed'::text, 'partial'::text, 'not_allowed'::text])))
);
ALTER TABLE ONLY public.officer_orders ALTER COLUMN wire SET STATISTICS 0;
ALTER TABLE ONLY public.officer_orders ALTER COLUMN user_digest SET STATISTICS 0;
ALTER TABLE ONLY public.officer_orders ALTER COLUMN sealed_user SET STATISTICS 0;

CREATE TABLE public.order_answers (
    order_id public.id16 NOT NULL,
    node_id public.id16 NOT NULL,
    verdict text NOT NULL,
    changed integer NOT NULL,
    CONSTRAINT order_answers_verdict_check CHECK ((verdict = ANY (ARRAY['confirmed'::text, 'partial'::text, 'not_allowed'::text])))
);

CREATE TABLE public.outbox (
    id bigint NOT NULL,
    topic text NOT NULL,
    peer public.id16 NOT NULL,
    project_id public.id16,
    subject bytea NOT NULL,
    body bytea NOT NULL,
    priority smallint NOT NULL,
    state text DEFAULT 'ready'::text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    not_before timestamp with time zone NOT NULL,
    created_at timestamp with time zone NOT NULL,
    done_at timestamp with time zone,
    CONSTRAINT outbox_state_check CHECK ((state = ANY (ARRAY['ready'::text, 'sent'::text, 'done'::text, 'released'::text]))),
    CONSTRAINT outbox_topic_check CHECK ((topic = ANY (ARRAY['gossip.fence'::text, 'erasure.notice'::text, 'gossip.tombstone'::text, 'gossip.revision'::text, 'erasure.document'::text, 'ledger.head'::text, 'order.placed'::text, 'order.ended'::text])))
);
ALTER TABLE ONLY public.outbox ALTER COLUMN body SET STATISTICS 0;

ALTER TABLE public.outbox ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.peers (
    peer_id public.id16 NOT NULL,
    erasure_key public.digest32,
    ledger_key public.digest32,
    cosigned_size bigint DEFAULT 0 NOT NULL
);

CREATE VIEW public.planned_memories AS
 SELECT erasure_batches.erasure_id,
    erasure_batches.tier,
    false AS held,
    decode(unnest(erasure_batches.rids), 'hex'::text) AS memory_id
   FROM public.erasure_batches
  WHERE (erasure_batches.tier = ANY (ARRAY['agg.beacon'::text, 'agg.l1'::text, 'agg.l2'::text, 'pg.memories'::text]))
UNION ALL
 SELECT erasure_items.erasure_id,
    erasure_items.tier,
    true AS held,
    decode(erasure_items.rid, 'hex'::text) AS memory_id
   FROM public.erasure_items
  WHERE (erasure_items.tier = ANY (ARRAY['agg.beacon'::text, 'agg.l1'::text, 'agg.l2'::text, 'pg.memories'::text]));

CREATE TABLE public.profiles (
    project_id public.id16 NOT NULL,
    node_id public.id16 NOT NULL,
    version bigint NOT NULL,
    body bytea NOT NULL
);
ALTER TABLE ONLY public.profiles ALTER COLUMN body SET STATISTICS 0;

CREATE TABLE public.projects (
    project_id public.id16 NOT NULL,
    name text NOT NULL,
    public_key public.digest32 NOT NULL,
    acl bytea NOT NULL,
    acl_version integer NOT NULL,
    CONSTRAINT projects_acl_version_check CHECK ((acl_version >= 1))
);

CREATE TABLE public.providers (
    host text NOT NULL,
    service text NOT NULL
);

CREATE TABLE public.recall_log (
    id bigint NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    query text NOT NULL,
    memory_ids bytea[] NOT NULL,
    scores real[] NOT NULL,
    duration_ms real NOT NULL,
    created_at timestamp with time zone NOT NULL,
    question_id public.id16 NOT NULL,
    user_id text,
    CONSTRAINT recall_log_user_id_check CHECK (((octet_length(user_id) >= 1) AND (octet_length(user_id) <= 256)))
);
ALTER TABLE ONLY public.recall_log ALTER COLUMN query SET STATISTICS 0;
ALTER TABLE ONLY public.recall_log ALTER COLUMN user_id SET STATISTICS 0;

ALTER TABLE public.recall_log ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.recall_log_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.reembeddings (
    singleton boolean NOT NULL,
    old_model text NOT NULL,
    new_model text NOT NULL,
    total bigint NOT NULL,
    started_at timestamp with time zone NOT NULL,
    settings text,
    abandoned boolean DEFAULT false NOT NULL,
    CONSTRAINT reembeddings_singleton_check CHECK (singleton)
);

CREATE TABLE public.removal_marks (
    mark bytea NOT NULL,
    erasure_id text NOT NULL,
    stamp bigint NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    agent_mark bytea
);

CREATE SEQUENCE public.restriction_numbers
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

CREATE VIEW public.retention_exemptions AS
 SELECT h.memory_id,
    s.kind,
    s.ext_id
   FROM (public.erasure_holds h
     LEFT JOIN public.scopes s ON ((s.scope_id = h.scope_id)))
  WHERE (h.released_at IS NULL)
UNION ALL
 SELECT NULL::bytea AS memory_id,
    s.kind,
    s.ext_id
   FROM (public.erasures e
     JOIN public.scopes s ON ((s.scope_id = e.scope_id)))
  WHERE (e.completed_at IS NULL)
UNION ALL
 SELECT (m.id)::bytea AS memory_id,
    NULL::text AS kind,
    (NULL::bytea)::public.id16 AS ext_id
   FROM public.memories m
  WHERE (m.restricted_at IS NOT NULL);

CREATE TABLE public.schema_migrations (
    version integer NOT NULL,
    name text NOT NULL,
    checksum bytea NOT NULL,
    compat integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL
);

ALTER TABLE public.scopes ALTER COLUMN scope_id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.scopes_scope_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.seen (
    diff_id public.digest32 NOT NULL,
    first_hlc bigint NOT NULL,
    drop_after timestamp with time zone NOT NULL,
    energy_in bigint NOT NULL,
    energy_out bigint NOT NULL,
    fanout smallint NOT NULL,
    sent bytea[] DEFAULT '{}'::bytea[] NOT NULL,
    senders bytea[] DEFAULT '{}'::bytea[] NOT NULL,
    outcome text NOT NULL,
    CONSTRAINT seen_check CHECK (((energy_out >= 0) AND (energy_out <= energy_in))),
    CONSTRAINT seen_fanout_check CHECK (((fanout >= 0) AND (fanout <= 24)))
)
WITH (fillfactor='70');

CREATE TABLE public.selected_memories (
    erasure_id text NOT NULL,
    memory_id public.memory_id NOT NULL
);

CREATE TABLE public.session_contexts (
    id bigint NOT NULL,
    session_id public.id16 NOT NULL,
    "position" integer NOT NULL,
    tokens integer NOT NULL,
    max_tokens integer NOT NULL,
    items integer NOT NULL,
    created_at timestamp with time zone NOT NULL
);

ALTER TABLE public.session_contexts ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.session_contexts_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.session_memories (
    context_id bigint NOT NULL,
    rank integer NOT NULL,
    memory_id public.memory_id NOT NULL,
    section text,
    matched boolean NOT NULL
);

CREATE TABLE public.sessions (
    id public.id16 NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    user_id text,
    key text NOT NULL,
    harness text,
    started_at timestamp with time zone NOT NULL,
    active_at timestamp with time zone NOT NULL,
    ended_at timestamp with time zone,
    next_position integer DEFAULT 0 NOT NULL,
    summarised_to integer DEFAULT 0 NOT NULL,
    "extract" integer[] DEFAULT '{}'::integer[] NOT NULL,
    checkpoint bytea[] DEFAULT '{}'::bytea[] NOT NULL,
    reviewed_at timestamp with time zone,
    gets_only_new boolean DEFAULT false NOT NULL
);
ALTER TABLE ONLY public.sessions ALTER COLUMN user_id SET STATISTICS 0;
ALTER TABLE ONLY public.sessions ALTER COLUMN key SET STATISTICS 0;

CREATE TABLE public.subject_requests (
    number bigint NOT NULL,
    reference text NOT NULL,
    basis text NOT NULL,
    received_at timestamp with time zone NOT NULL,
    due_at timestamp with time zone NOT NULL,
    identity_checked_at timestamp with time zone,
    extension_reason text,
    decision text,
    refusal_ground text,
    decided_at timestamp with time zone,
    erasures text[] DEFAULT '{}'::text[] NOT NULL,
    unreached text[] DEFAULT '{}'::text[] NOT NULL,
    steps text[] DEFAULT '{}'::text[] NOT NULL,
    CONSTRAINT subject_requests_check CHECK (((decision IS NULL) = (decided_at IS NULL))),
    CONSTRAINT subject_requests_check1 CHECK (((refusal_ground IS NULL) = ((decision IS NULL) OR (decision = 'granted'::text)))),
    CONSTRAINT subject_requests_decision_check CHECK ((decision = ANY (ARRAY['granted'::text, 'partly'::text, 'refused'::text])))
);
ALTER TABLE ONLY public.subject_requests ALTER COLUMN reference SET STATISTICS 0;
ALTER TABLE ONLY public.subject_requests ALTER COLUMN extension_reason SET STATISTICS 0;

ALTER TABLE public.subject_requests ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.subject_requests_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.subscriptions (
    id public.id16 NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16,
    user_id text,
    since bigint NOT NULL,
    covered_until timestamp with time zone NOT NULL,
    delivered bigint DEFAULT (public.delivery_floor() + 1) NOT NULL,
    purged_number bigint DEFAULT 0 NOT NULL,
    purged_at timestamp with time zone,
    rights bytea,
    used_at timestamp with time zone,
    lost_numbers int8multirange DEFAULT int8multirange(int8range((0)::bigint, (public.delivery_floor() + 1), '()'::text)) NOT NULL
);
ALTER TABLE ONLY public.subscriptions ALTER COLUMN user_id SET STATISTICS 0;

CREATE TABLE public.suppressed_texts (
    digest bytea NOT NULL,
    erasure_id text NOT NULL,
    expires_at timestamp with time zone NOT NULL
);
ALTER TABLE ONLY public.suppressed_texts ALTER COLUMN digest SET STATISTICS 0;

CREATE TABLE public.sync_marks (
    peer_id public.id16 NOT NULL,
    project_id public.id16 NOT NULL,
    acked_recv_seq bigint DEFAULT 0 NOT NULL,
    received_recv_seq bigint DEFAULT 0 NOT NULL,
    diffs_seq bigint DEFAULT 0 NOT NULL,
    diffs_interests bytea DEFAULT '\x'::bytea NOT NULL,
    diffs_tau_ppm integer DEFAULT 0 NOT NULL,
    synced_ms bigint,
    reported_ms bigint
);

CREATE TABLE public.watched_memories (
    subscription public.id16 NOT NULL,
    memory_id public.memory_id NOT NULL,
    number bigint NOT NULL,
    version bigint,
    at timestamp with time zone NOT NULL,
    digest bytea
);

CREATE TABLE public.withdrawals (
    memory_id public.memory_id NOT NULL,
    agent_id public.id16 NOT NULL,
    project_id public.id16 NOT NULL,
    agent_epoch integer NOT NULL,
    project_epoch integer NOT NULL,
    hlc bigint NOT NULL,
    wire bytea NOT NULL,
    recv_seq bigint NOT NULL,
    received_at timestamp with time zone,
    missed_until timestamp with time zone,
    held_since timestamp with time zone
);
ALTER TABLE ONLY public.withdrawals ALTER COLUMN wire SET STATISTICS 0;

CREATE TABLE public.witnessed_heads (
    log_id public.digest32 NOT NULL,
    size bigint NOT NULL,
    root public.digest32 NOT NULL,
    head bytea NOT NULL
);

ALTER TABLE ONLY public.a2a_tasks
    ADD CONSTRAINT a2a_tasks_pkey PRIMARY KEY (task_id);

ALTER TABLE ONLY public.agent_cards
    ADD CONSTRAINT agent_cards_pkey PRIMARY KEY (agent_id, project_id);

ALTER TABLE ONLY public.agents
    ADD CONSTRAINT agents_name_key UNIQUE (name);

ALTER TABLE ONLY public.agents
    ADD CONSTRAINT agents_pkey PRIMARY KEY (agent_id);

ALTER TABLE ONLY public.changed_topics
    ADD CONSTRAINT changed_topics_pkey PRIMARY KEY (changed, topic);

ALTER TABLE ONLY public.clusters
    ADD CONSTRAINT clusters_pkey PRIMARY KEY (cluster_id);

ALTER TABLE ONLY public.deleted_memories
    ADD CONSTRAINT deleted_memories_pkey PRIMARY KEY (changed, key);

ALTER TABLE ONLY public.deliveries
    ADD CONSTRAINT deliveries_pkey PRIMARY KEY (seq);

ALTER TABLE ONLY public.derived_memories
    ADD CONSTRAINT derived_memories_pkey PRIMARY KEY (memory_id, source_id);

ALTER TABLE ONLY public.diff_marks
    ADD CONSTRAINT diff_marks_pkey PRIMARY KEY (diff_id, mark);

ALTER TABLE ONLY public.diffs
    ADD CONSTRAINT diffs_pkey PRIMARY KEY (diff_id);

ALTER TABLE ONLY public.embeddings
    ADD CONSTRAINT embeddings_pkey PRIMARY KEY (memory_id, model);

ALTER TABLE ONLY public.entities
    ADD CONSTRAINT entities_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.entity_aliases
    ADD CONSTRAINT entity_aliases_graph_id_canonical_alias_key UNIQUE (graph_id, canonical_alias);

ALTER TABLE ONLY public.entity_aliases
    ADD CONSTRAINT entity_aliases_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.entity_aspects
    ADD CONSTRAINT entity_aspects_entity_id_canonical_name_key UNIQUE (entity_id, canonical_name);

ALTER TABLE ONLY public.entity_aspects
    ADD CONSTRAINT entity_aspects_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.entity_attributes
    ADD CONSTRAINT entity_attributes_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.entity_communities
    ADD CONSTRAINT entity_communities_pkey PRIMARY KEY (entity_id);

ALTER TABLE ONLY public.entity_comparisons
    ADD CONSTRAINT entity_comparisons_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_source_entity_id_target_entity_id_depen_key UNIQUE (source_entity_id, target_entity_id, dependency_type);

ALTER TABLE ONLY public.entity_dependency_history
    ADD CONSTRAINT entity_dependency_history_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.epistemic_assertions
    ADD CONSTRAINT epistemic_assertions_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.erased_imports
    ADD CONSTRAINT erased_imports_pkey PRIMARY KEY (id_mark, erasure_id);

ALTER TABLE ONLY public.erasure_batches
    ADD CONSTRAINT erasure_batches_pkey PRIMARY KEY (erasure_id, tier, n);

ALTER TABLE ONLY public.erasure_documents
    ADD CONSTRAINT erasure_documents_erasure_id_doc_node_id_n_key UNIQUE (erasure_id, doc, node_id, n);

ALTER TABLE ONLY public.erasure_documents
    ADD CONSTRAINT erasure_documents_pkey PRIMARY KEY (sha256);

ALTER TABLE ONLY public.erasure_items
    ADD CONSTRAINT erasure_items_pkey PRIMARY KEY (erasure_id, tier, leaf);

ALTER TABLE ONLY public.erasure_leaves
    ADD CONSTRAINT erasure_leaves_pkey PRIMARY KEY (erasure_id, tier);

ALTER TABLE ONLY public.erasure_recipients
    ADD CONSTRAINT erasure_recipients_pkey PRIMARY KEY (erasure_id, node_id);

ALTER TABLE ONLY public.erasure_requests
    ADD CONSTRAINT erasure_requests_pkey PRIMARY KEY (request_hmac);

ALTER TABLE ONLY public.erasures
    ADD CONSTRAINT erasures_pkey PRIMARY KEY (erasure_id);

ALTER TABLE ONLY public.erasures
    ADD CONSTRAINT erasures_scope_id_epoch_key UNIQUE (scope_id, epoch);

ALTER TABLE ONLY public.fences
    ADD CONSTRAINT fences_pkey PRIMARY KEY (scope_kind, scope_handle, epoch_floor);

ALTER TABLE ONLY public.fences
    ADD CONSTRAINT fences_recv_seq_key UNIQUE (recv_seq);

ALTER TABLE ONLY public.followers
    ADD CONSTRAINT followers_pkey PRIMARY KEY (run);

ALTER TABLE ONLY public.forgotten_texts
    ADD CONSTRAINT forgotten_texts_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.generations
    ADD CONSTRAINT generations_pkey PRIMARY KEY (server, database);

ALTER TABLE ONLY public.gossip_floors
    ADD CONSTRAINT gossip_floors_pkey PRIMARY KEY (project_id);

ALTER TABLE ONLY public.graphs
    ADD CONSTRAINT graphs_pkey PRIMARY KEY (graph_id);

ALTER TABLE ONLY public.holders
    ADD CONSTRAINT holders_pkey PRIMARY KEY (memory_id, peer_id);

ALTER TABLE ONLY public.horizons
    ADD CONSTRAINT horizons_pkey PRIMARY KEY (project_id);

ALTER TABLE ONLY public.issued_tokens
    ADD CONSTRAINT issued_tokens_pkey PRIMARY KEY (token_id);

ALTER TABLE ONLY public.ledger_copies
    ADD CONSTRAINT ledger_copies_pkey PRIMARY KEY (node_id, seq);

ALTER TABLE ONLY public.ledger_forks
    ADD CONSTRAINT ledger_forks_pkey PRIMARY KEY (log_id, size, root);

ALTER TABLE ONLY public.ledger_head
    ADD CONSTRAINT ledger_head_pkey PRIMARY KEY (singleton);

ALTER TABLE ONLY public.ledger
    ADD CONSTRAINT ledger_leaf_key UNIQUE (leaf);

ALTER TABLE ONLY public.ledger
    ADD CONSTRAINT ledger_pkey PRIMARY KEY (seq);

ALTER TABLE ONLY public.members
    ADD CONSTRAINT members_pkey PRIMARY KEY (project_id, node_id);

ALTER TABLE ONLY public.memories
    ADD CONSTRAINT memories_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.memory_accesses
    ADD CONSTRAINT memory_accesses_pkey PRIMARY KEY (memory_id);

ALTER TABLE ONLY public.memory_entity_mentions
    ADD CONSTRAINT memory_entity_mentions_pkey PRIMARY KEY (memory_id, entity_id);

ALTER TABLE ONLY public.memory_hints
    ADD CONSTRAINT memory_hints_pkey PRIMARY KEY (memory_id, number);

ALTER TABLE ONLY public.memory_history
    ADD CONSTRAINT memory_history_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.memory_jobs
    ADD CONSTRAINT memory_jobs_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.model_usage
    ADD CONSTRAINT model_usage_pkey PRIMARY KEY (day);

ALTER TABLE ONLY public.node_files
    ADD CONSTRAINT node_files_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.node_lease
    ADD CONSTRAINT node_lease_pkey PRIMARY KEY (is_single);

ALTER TABLE ONLY public.node_state
    ADD CONSTRAINT node_state_pkey PRIMARY KEY (key);

ALTER TABLE ONLY public.officer_orders
    ADD CONSTRAINT officer_orders_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.ontology_contradictions
    ADD CONSTRAINT ontology_contradictions_left_id_right_id_key UNIQUE (left_id, right_id);

ALTER TABLE ONLY public.ontology_contradictions
    ADD CONSTRAINT ontology_contradictions_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.ontology_proposals
    ADD CONSTRAINT ontology_proposals_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.order_answers
    ADD CONSTRAINT order_answers_pkey PRIMARY KEY (order_id, node_id);

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_topic_peer_subject_key UNIQUE (topic, peer, subject);

ALTER TABLE ONLY public.peers
    ADD CONSTRAINT peers_pkey PRIMARY KEY (peer_id);

ALTER TABLE ONLY public.profiles
    ADD CONSTRAINT profiles_pkey PRIMARY KEY (project_id, node_id);

ALTER TABLE ONLY public.projects
    ADD CONSTRAINT projects_name_key UNIQUE (name);

ALTER TABLE ONLY public.projects
    ADD CONSTRAINT projects_pkey PRIMARY KEY (project_id);

ALTER TABLE ONLY public.providers
    ADD CONSTRAINT providers_pkey PRIMARY KEY (host, service);

ALTER TABLE ONLY public.recall_log
    ADD CONSTRAINT recall_log_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.reembeddings
    ADD CONSTRAINT reembeddings_pkey PRIMARY KEY (singleton);

ALTER TABLE ONLY public.removal_marks
    ADD CONSTRAINT removal_marks_pkey PRIMARY KEY (mark, erasure_id);

ALTER TABLE ONLY public.schema_migrations
    ADD CONSTRAINT schema_migrations_pkey PRIMARY KEY (version);

ALTER TABLE ONLY public.scopes
    ADD CONSTRAINT scopes_kind_ext_id_key UNIQUE (kind, ext_id);

ALTER TABLE ONLY public.scopes
    ADD CONSTRAINT scopes_kind_handle_key UNIQUE (kind, handle);

ALTER TABLE ONLY public.scopes
    ADD CONSTRAINT scopes_pkey PRIMARY KEY (scope_id);

ALTER TABLE ONLY public.seen
    ADD CONSTRAINT seen_pkey PRIMARY KEY (diff_id);

ALTER TABLE ONLY public.selected_memories
    ADD CONSTRAINT selected_memories_pkey PRIMARY KEY (erasure_id, memory_id);

ALTER TABLE ONLY public.session_contexts
    ADD CONSTRAINT session_contexts_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.session_memories
    ADD CONSTRAINT session_memories_pkey PRIMARY KEY (context_id, rank);

ALTER TABLE ONLY public.sessions
    ADD CONSTRAINT sessions_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.subject_requests
    ADD CONSTRAINT subject_requests_pkey PRIMARY KEY (number);

ALTER TABLE ONLY public.subscriptions
    ADD CONSTRAINT subscriptions_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.suppressed_texts
    ADD CONSTRAINT suppressed_texts_pkey PRIMARY KEY (digest, erasure_id);

ALTER TABLE ONLY public.sync_marks
    ADD CONSTRAINT sync_marks_pkey PRIMARY KEY (peer_id, project_id);

ALTER TABLE ONLY public.task_meta
    ADD CONSTRAINT task_meta_pkey PRIMARY KEY (entity_id);

ALTER TABLE ONLY public.tombstones
    ADD CONSTRAINT tombstones_memory UNIQUE NULLS NOT DISTINCT (memory_id, agent_handle, project_id);

ALTER TABLE ONLY public.tombstones
    ADD CONSTRAINT tombstones_recv_seq_key UNIQUE (recv_seq);

ALTER TABLE ONLY public.tombstones REPLICA IDENTITY USING INDEX tombstones_recv_seq_key;

ALTER TABLE ONLY public.watched_memories
    ADD CONSTRAINT watched_memories_pkey PRIMARY KEY (subscription, memory_id);

ALTER TABLE ONLY public.watched_memories
    ADD CONSTRAINT watched_memories_subscription_number_key UNIQUE (subscription, number);

ALTER TABLE ONLY public.withdrawals
    ADD CONSTRAINT withdrawals_pkey PRIMARY KEY (memory_id, agent_id);

ALTER TABLE ONLY public.withdrawals
    ADD CONSTRAINT withdrawals_recv_seq_key UNIQUE (recv_seq);

ALTER TABLE ONLY public.witnessed_heads
    ADD CONSTRAINT witnessed_heads_pkey PRIMARY KEY (log_id);

CREATE INDEX a2a_tasks_agent ON public.a2a_tasks USING btree (agent_id, updated_at, task_id);

CREATE INDEX a2a_tasks_open ON public.a2a_tasks USING btree (agent_id) WHERE (state = 'working'::text);

CREATE INDEX a2a_tasks_user ON public.a2a_tasks USING btree (user_id) WHERE (user_id IS NOT NULL);

CREATE INDEX a2a_tasks_user_digest ON public.a2a_tasks USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.a2a_tasks_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE UNIQUE INDEX clusters_aggregate ON public.clusters USING btree (aggregate_id) WHERE (aggregate_id IS NOT NULL);

CREATE INDEX clusters_dirty ON public.clusters USING btree (cluster_id) WHERE dirty;

CREATE INDEX clusters_parent ON public.clusters USING btree (parent_id) WHERE (parent_id IS NOT NULL);

CREATE INDEX deliveries_at ON public.deliveries USING brin (at);

CREATE INDEX deliveries_diff ON public.deliveries USING btree (diff_id, recipient);

CREATE UNIQUE INDEX deliveries_intent ON public.deliveries USING btree (diff_id, recipient_kind, recipient) WHERE (status = 'intent'::text);

CREATE INDEX deliveries_memory ON public.deliveries USING btree (memory_id);

CREATE UNIQUE INDEX deliveries_number ON public.deliveries USING btree (recipient, number);

CREATE INDEX deliveries_passed_over ON public.deliveries USING btree (recipient, number) WHERE passed_over;

CREATE INDEX derived_memories_graph ON public.derived_memories USING btree (graph_id);

CREATE INDEX derived_memories_source ON public.derived_memories USING btree (source_id);

CREATE INDEX diffs_agent ON public.diffs USING btree (agent_id, agent_epoch);

CREATE INDEX diffs_drop ON public.diffs USING btree (drop_after);

CREATE INDEX diffs_memory ON public.diffs USING btree (memory_id);

CREATE INDEX diffs_project ON public.diffs USING btree (project_id, hlc, diff_id);

CREATE INDEX diffs_seq ON public.diffs USING btree (project_id, seq);

CREATE INDEX embeddings_agent ON public.embeddings USING btree (agent_id);

CREATE INDEX embeddings_cluster ON public.embeddings USING btree (cluster_id);

CREATE INDEX embeddings_project ON public.embeddings USING btree (project_id);

CREATE INDEX entities_archived ON public.entities USING btree (graph_id, canonical_name) WHERE (archived_at IS NOT NULL);

CREATE INDEX entities_graph ON public.entities USING btree (graph_id);

CREATE INDEX entities_merged ON public.entities USING btree (archive_reason) WHERE (archive_reason IS NOT NULL);

CREATE UNIQUE INDEX entities_name ON public.entities USING btree (graph_id, canonical_name, entity_type) WHERE (archived_at IS NULL);

CREATE INDEX entities_pinned ON public.entities USING btree (graph_id) WHERE (pinned_at IS NOT NULL);

CREATE INDEX entities_projects ON public.entities USING btree (graph_id) WHERE ((entity_type = 'project'::text) AND (archived_at IS NULL));

CREATE INDEX entity_aliases_entity ON public.entity_aliases USING btree (entity_id);

CREATE INDEX entity_aspects_graph ON public.entity_aspects USING btree (graph_id, entity_id);

CREATE INDEX entity_attributes_graph ON public.entity_attributes USING btree (graph_id, aspect_id);

CREATE INDEX entity_attributes_slot ON public.entity_attributes USING btree (aspect_id, group_key, claim_key, version DESC);

CREATE INDEX entity_communities_graph ON public.entity_communities USING btree (graph_id, community_id);

CREATE INDEX entity_comparisons_entity ON public.entity_comparisons USING btree (entity_id, id);

CREATE INDEX entity_comparisons_graph ON public.entity_comparisons USING btree (graph_id);

CREATE INDEX entity_dependencies_aspect ON public.entity_dependencies USING btree (aspect_id) WHERE (aspect_id IS NOT NULL);

CREATE INDEX entity_dependencies_graph ON public.entity_dependencies USING btree (graph_id, source_entity_id);

CREATE INDEX entity_dependencies_memory ON public.entity_dependencies USING btree (memory_id) WHERE (memory_id IS NOT NULL);

CREATE INDEX entity_dependencies_target ON public.entity_dependencies USING btree (target_entity_id, graph_id);

CREATE INDEX entity_dependency_history_age ON public.entity_dependency_history USING btree (created_at);

CREATE INDEX entity_dependency_history_graph ON public.entity_dependency_history USING btree (graph_id);

CREATE INDEX entity_dependency_history_link ON public.entity_dependency_history USING btree (dependency_id, id);

CREATE INDEX epistemic_assertions_claim ON public.epistemic_assertions USING btree (claim_id);

CREATE INDEX epistemic_assertions_entity ON public.epistemic_assertions USING btree (entity_id);

CREATE INDEX epistemic_assertions_graph ON public.epistemic_assertions USING btree (graph_id);

CREATE INDEX erased_imports_erasure ON public.erased_imports USING btree (erasure_id);

CREATE INDEX erased_imports_marks ON public.erased_imports USING gin (marks) WITH (fastupdate=off);

CREATE INDEX erased_imports_owner ON public.erased_imports USING btree (owner_mark, wrapped_key) WHERE (owner_mark IS NOT NULL);

CREATE INDEX erasure_holds_number ON public.erasure_holds USING btree (hold_id);

CREATE INDEX erasure_holds_of_scopes ON public.erasure_holds USING btree (scope_id) WHERE ((released_at IS NULL) AND (scope_id IS NOT NULL));

CREATE INDEX erasure_holds_open ON public.erasure_holds USING btree (memory_id) WHERE (released_at IS NULL);

CREATE INDEX erasure_holds_scope ON public.erasure_holds USING btree (scope_id) WHERE ((released_at IS NULL) AND (memory_id IS NULL));

CREATE INDEX erasures_open ON public.erasures USING btree (started_at, erasure_id) WHERE ((state <> ALL (ARRAY['certified'::text, 'closed'::text])) OR ((state = 'certified'::text) AND (role = 'origin'::text)));

CREATE INDEX fences_home ON public.fences USING btree (home);

CREATE INDEX fences_record ON public.fences USING btree (public.record_id(wire));
ALTER INDEX public.fences_record ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX forgotten_texts_expiry ON public.forgotten_texts USING btree (expires_at);

CREATE INDEX forgotten_texts_key ON public.forgotten_texts USING btree (key_mark) WHERE (key_mark IS NOT NULL);

CREATE INDEX forgotten_texts_session ON public.forgotten_texts USING btree (session_mark, "position") WHERE (session_mark IS NOT NULL);

CREATE INDEX forgotten_texts_user_digest ON public.forgotten_texts USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.forgotten_texts_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX forgotten_texts_write ON public.forgotten_texts USING btree (write_mark);

CREATE UNIQUE INDEX graphs_owner ON public.graphs USING btree (agent_id, public.user_key(user_id), project_id, agent_epoch, project_epoch) NULLS NOT DISTINCT;
ALTER INDEX public.graphs_owner ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX graphs_project ON public.graphs USING btree (project_id);

CREATE INDEX graphs_user ON public.graphs USING btree (user_id) WHERE (user_id IS NOT NULL);

CREATE INDEX graphs_user_digest ON public.graphs USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.graphs_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX holders_agent ON public.holders USING btree (agent_id, peer_id);

CREATE INDEX holders_project ON public.holders USING btree (project_id, peer_id);

CREATE INDEX issued_tokens_lasting ON public.issued_tokens USING btree (expires_at) WHERE ((expires_at - created_at) > '1 day'::interval);

CREATE INDEX issued_tokens_revoked ON public.issued_tokens USING btree (expires_at) WHERE (revoked_at IS NOT NULL);

CREATE INDEX issued_tokens_user ON public.issued_tokens USING btree (user_id) WHERE (user_id IS NOT NULL);

CREATE INDEX issued_tokens_user_digest ON public.issued_tokens USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.issued_tokens_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX memories_agent ON public.memories USING btree (agent_id, created_at DESC, first_hlc DESC);

CREATE INDEX memories_changed ON public.memories USING btree (changed) WHERE (changed IS NOT NULL);

CREATE INDEX memories_cohort ON public.memories USING btree (public.cohort_of((agent_id)::bytea, (project_id)::bytea, type, source_type, tags, pinned, public.is_chat_item(source_type, scope_label)), public.kept_since(source_type, scope_label, created_at, restated_at, updated_at)) WHERE ((kind = 'cell'::text) AND (deleted_at IS NULL) AND (indexed_chars >= 0));
ALTER INDEX public.memories_cohort ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX public.memories_cohort ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX memories_compared ON public.memories USING btree (project_id, ((user_id IS NOT NULL)), id) WHERE ((announced_at IS NOT NULL) AND (deleted_at IS NULL) AND (visibility = 'global'::text));

CREATE INDEX memories_corrections ON public.memories USING btree (id) WHERE ((superseded_by IS NOT NULL) OR (corrects IS NOT NULL));

CREATE INDEX memories_corrects ON public.memories USING gin (corrects) WITH (fastupdate=off) WHERE (corrects IS NOT NULL);

CREATE INDEX memories_decided ON public.memories USING btree (agent_id, id) WHERE ((source_id IS NOT NULL) AND ((restricted_at IS NOT NULL) OR (visibility <> source_visibility)));

CREATE INDEX memories_deleted ON public.memories USING btree (deleted_at, id) WHERE (deleted_at IS NOT NULL);

CREATE INDEX memories_expires ON public.memories USING btree (expires_at) WHERE ((expires_at IS NOT NULL) AND (deleted_at IS NULL));

CREATE INDEX memories_files ON public.memories USING btree (public.file_name(sequence), sequence) WHERE (sequence ~ '@[a-z2-7]{6}$'::text);

CREATE INDEX memories_former_ids ON public.memories USING gin (former_ids) WITH (fastupdate=off) WHERE (former_ids IS NOT NULL);

CREATE INDEX memories_general ON public.memories USING btree (agent_id, created_at DESC, first_hlc DESC) WHERE public.is_general(user_id);

CREATE INDEX memories_global_items ON public.memories USING btree (scope_label COLLATE "C", source_id, public.user_key(user_id)) WHERE ((source_type = 'store-item'::text) AND (visibility = 'global'::text) AND (deleted_at IS NULL));
ALTER INDEX public.memories_global_items ALTER COLUMN 3 SET STATISTICS 0;

CREATE INDEX memories_hidden ON public.memories USING btree (id) WHERE ((deleted_at IS NOT NULL) OR (superseded_by IS NOT NULL) OR (visibility <> 'global'::text));

CREATE INDEX memories_hidden_keys ON public.memories USING btree (idempotency_key) WHERE ((idempotency_key IS NOT NULL) AND ((deleted_at IS NOT NULL) OR (visibility = 'archived'::text)));

CREATE INDEX memories_hlc ON public.memories USING btree (hlc);

CREATE UNIQUE INDEX memories_idempotency ON public.memories USING btree (idempotency_key, public.user_key(user_id), agent_id, project_id, scope_label) NULLS NOT DISTINCT WHERE ((idempotency_key IS NOT NULL) AND (deleted_at IS NULL) AND (visibility <> 'archived'::text));
ALTER INDEX public.memories_idempotency ALTER COLUMN 2 SET STATISTICS 0;

CREATE UNIQUE INDEX memories_items ON public.memories USING btree (agent_id, public.user_key(user_id), scope_label COLLATE "C", source_id, project_id) NULLS NOT DISTINCT WHERE ((source_type = 'store-item'::text) AND (deleted_at IS NULL) AND (content_hash IS NOT NULL));
ALTER INDEX public.memories_items ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX memories_metadata ON public.memories USING gin (((metadata)::jsonb) jsonb_path_ops) WITH (fastupdate='on', gin_pending_list_limit='64') WHERE (metadata IS NOT NULL);
ALTER INDEX public.memories_metadata ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX memories_newest ON public.memories USING btree (created_at DESC, first_hlc DESC);

CREATE INDEX memories_newest_general ON public.memories USING btree (created_at DESC, first_hlc DESC) WHERE (public.is_general(user_id) AND (first_hlc >= 0));

CREATE INDEX memories_newest_items ON public.memories USING btree (agent_id, public.user_key(user_id), COALESCE(put_hlc, hlc) DESC) WHERE ((source_type = 'store-item'::text) AND (deleted_at IS NULL) AND (hlc >= 0));

CREATE INDEX memories_pinned ON public.memories USING btree (agent_id, public.user_key(user_id)) WHERE pinned;
ALTER INDEX public.memories_pinned ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX memories_project ON public.memories USING btree (project_id, created_at DESC, first_hlc DESC);

CREATE INDEX memories_put ON public.memories USING btree (id) WHERE (put_hlc IS NOT NULL);

CREATE INDEX memories_recoverable_items ON public.memories USING btree (agent_id, public.user_key(user_id), scope_label COLLATE "C", source_id) WHERE ((source_type = 'store-item'::text) AND (deleted_cause = 'rule'::text));

CREATE INDEX memories_restricted ON public.memories USING btree (id) WHERE (restricted_at IS NOT NULL);

CREATE INDEX memories_scope ON public.memories USING btree (scope_label) WHERE (scope_label IS NOT NULL);

CREATE INDEX memories_sequence ON public.memories USING btree (sequence, public.user_key(user_id), "position") WHERE (sequence IS NOT NULL);
ALTER INDEX public.memories_sequence ALTER COLUMN 2 SET STATISTICS 0;

CREATE UNIQUE INDEX memories_source ON public.memories USING btree (source_id, public.user_key(user_id), agent_id, project_id, scope_label, source_type, COALESCE(source_visibility, visibility), who, (
CASE
    WHEN (content_hash IS NULL) THEN (id)::bytea
    ELSE NULL::bytea
END)) NULLS NOT DISTINCT WHERE ((source_id IS NOT NULL) AND (deleted_at IS NULL) AND (COALESCE(source_visibility, visibility) <> 'archived'::text));
ALTER INDEX public.memories_source ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX memories_standing ON public.memories USING btree (agent_id, public.user_key(user_id), standing, created_at DESC) WHERE (standing IS NOT NULL);
ALTER INDEX public.memories_standing ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX memories_stated ON public.memories USING btree (stated_in) WHERE (stated_in IS NOT NULL);

CREATE INDEX memories_summaries ON public.memories USING btree (kind, agent_id) WHERE (kind <> 'cell'::text);

CREATE INDEX memories_superseded ON public.memories USING btree (superseded_by) WHERE (superseded_by IS NOT NULL);

CREATE INDEX memories_tags ON public.memories USING gin (tags) WITH (fastupdate='on', gin_pending_list_limit='64') WHERE (tags <> '{}'::text[]);

CREATE UNIQUE INDEX memories_text ON public.memories USING btree (content_hash, public.user_key(user_id), COALESCE(scope_label, ''::text), public.metadata_digest(metadata), agent_id, project_id, hash_version, visibility, who, source_type, (
CASE
    WHEN dated THEN created_at
    ELSE NULL::timestamp with time zone
END), ((scope_label IS NULL))) NULLS NOT DISTINCT WHERE ((kind = 'cell'::text) AND (content_hash IS NOT NULL) AND (source_id IS NULL) AND (deleted_at IS NULL) AND (visibility <> 'archived'::text) AND (dated OR (superseded_by IS NULL)));
ALTER INDEX public.memories_text ALTER COLUMN 2 SET STATISTICS 0;
ALTER INDEX public.memories_text ALTER COLUMN 3 SET STATISTICS 0;
ALTER INDEX public.memories_text ALTER COLUMN 4 SET STATISTICS 0;

CREATE INDEX memories_user ON public.memories USING btree (user_id, created_at DESC, first_hlc DESC) WHERE (user_id IS NOT NULL);

CREATE INDEX memories_user_digest ON public.memories USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.memories_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX memories_words ON public.memories USING gin (words) WITH (fastupdate='on');

CREATE INDEX memory_entity_mentions_entity ON public.memory_entity_mentions USING btree (entity_id);

CREATE INDEX memory_entity_mentions_graph ON public.memory_entity_mentions USING btree (graph_id, entity_id);

CREATE INDEX memory_hints_graph ON public.memory_hints USING btree (graph_id);

CREATE INDEX memory_hints_terms ON public.memory_hints USING gin (terms) WITH (fastupdate=off);

CREATE INDEX memory_history_age ON public.memory_history USING btree (created_at);

CREATE INDEX memory_history_agent ON public.memory_history USING btree (agent_id);

CREATE INDEX memory_history_keys ON public.memory_history USING btree (((metadata ->> 'idempotencyKey'::text)), public.user_key(user_id)) WHERE ((metadata ->> 'idempotencyKey'::text) IS NOT NULL);
ALTER INDEX public.memory_history_keys ALTER COLUMN 1 SET STATISTICS 0;
ALTER INDEX public.memory_history_keys ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX memory_history_marked ON public.memory_history USING btree (agent_id, id) WHERE (marks IS NOT NULL);

CREATE INDEX memory_history_memory ON public.memory_history USING btree (memory_id, id);

CREATE INDEX memory_history_project ON public.memory_history USING btree (project_id);

CREATE INDEX memory_history_user ON public.memory_history USING btree (user_id) WHERE (user_id IS NOT NULL);

CREATE INDEX memory_history_user_digest ON public.memory_history USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.memory_history_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX memory_jobs_agent ON public.memory_jobs USING btree (agent_id);

CREATE UNIQUE INDEX memory_jobs_memory ON public.memory_jobs USING btree (memory_id, kind);

CREATE INDEX memory_jobs_status ON public.memory_jobs USING btree (status, created_at);

CREATE INDEX memory_jobs_target ON public.memory_jobs USING btree (target_id) WHERE (target_id IS NOT NULL);

CREATE INDEX node_files_version ON public.node_files USING btree (version);

CREATE INDEX officer_orders_number ON public.officer_orders USING btree (kind, number);

CREATE INDEX officer_orders_user ON public.officer_orders USING btree (user_digest) WHERE (user_digest IS NOT NULL);

CREATE INDEX ontology_contradictions_graph ON public.ontology_contradictions USING btree (graph_id);

CREATE INDEX ontology_contradictions_right ON public.ontology_contradictions USING btree (right_id);

CREATE INDEX ontology_proposals_age ON public.ontology_proposals USING btree (updated_at) WHERE (status <> 'pending'::text);

CREATE INDEX ontology_proposals_memories ON public.ontology_proposals USING gin (memory_ids) WITH (fastupdate=off);

CREATE INDEX ontology_proposals_newest ON public.ontology_proposals USING btree (graph_id, updated_at DESC, id);

CREATE INDEX ontology_proposals_results ON public.ontology_proposals USING gin (public.result_ids(result)) WITH (fastupdate=off);
ALTER INDEX public.ontology_proposals_results ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX ontology_proposals_state ON public.ontology_proposals USING btree (graph_id, status, updated_at DESC, id);

CREATE INDEX outbox_ready ON public.outbox USING btree (priority, not_before) WHERE (state = ANY (ARRAY['ready'::text, 'sent'::text]));

CREATE INDEX outbox_subject ON public.outbox USING btree (subject);

CREATE INDEX recall_log_age ON public.recall_log USING btree (created_at);

CREATE INDEX recall_log_agent ON public.recall_log USING btree (agent_id, id);

CREATE INDEX recall_log_memories ON public.recall_log USING gin (memory_ids) WITH (fastupdate=off);

CREATE INDEX recall_log_project ON public.recall_log USING btree (project_id);

CREATE UNIQUE INDEX recall_log_question ON public.recall_log USING btree (question_id);

CREATE INDEX recall_log_user ON public.recall_log USING btree (user_id) WHERE (user_id IS NOT NULL);

CREATE INDEX recall_log_user_digest ON public.recall_log USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.recall_log_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX removal_marks_erasure ON public.removal_marks USING btree (erasure_id);

CREATE INDEX removal_marks_expiry ON public.removal_marks USING btree (expires_at);

CREATE INDEX scopes_closed ON public.scopes USING btree (ext_id) WHERE ((closed_epoch > 0) AND (ext_id IS NOT NULL));

CREATE INDEX scopes_name ON public.scopes USING btree (name_handle) WHERE (name_handle IS NOT NULL);

CREATE INDEX scopes_user ON public.scopes USING btree (user_digest) WHERE (user_digest IS NOT NULL);

CREATE INDEX seen_drop ON public.seen USING btree (drop_after);

CREATE INDEX session_contexts_age ON public.session_contexts USING btree (created_at);

CREATE INDEX session_contexts_session ON public.session_contexts USING btree (session_id, id);

CREATE INDEX session_memories_memory ON public.session_memories USING btree (memory_id);

CREATE UNIQUE INDEX sessions_key ON public.sessions USING btree (agent_id, key, user_id, project_id) NULLS NOT DISTINCT;

CREATE INDEX sessions_newest ON public.sessions USING btree (agent_id, COALESCE(user_id, ''::text), active_at);
ALTER INDEX public.sessions_newest ALTER COLUMN 2 SET STATISTICS 0;

CREATE INDEX sessions_of_agent ON public.sessions USING btree (agent_id, active_at DESC, id);

CREATE INDEX sessions_open ON public.sessions USING btree (active_at) WHERE (ended_at IS NULL);

CREATE INDEX sessions_project ON public.sessions USING btree (project_id);

CREATE INDEX sessions_user_digest ON public.sessions USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.sessions_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX subject_requests_open ON public.subject_requests USING btree (due_at) WHERE (decided_at IS NULL);

CREATE INDEX subscriptions_user_digest ON public.subscriptions USING btree (public.user_digest(user_id)) WHERE (user_id IS NOT NULL);
ALTER INDEX public.subscriptions_user_digest ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX suppressed_texts_expiry ON public.suppressed_texts USING btree (expires_at);

CREATE INDEX task_meta_graph ON public.task_meta USING btree (graph_id);

CREATE INDEX task_meta_retention ON public.task_meta USING btree (retention_until);

CREATE INDEX tombstones_erasure ON public.tombstones USING btree (erasure_id);

CREATE INDEX tombstones_project ON public.tombstones USING btree (project_id, hlc, memory_id);

CREATE INDEX tombstones_record ON public.tombstones USING btree (public.record_id(wire)) WHERE (wire IS NOT NULL);
ALTER INDEX public.tombstones_record ALTER COLUMN 1 SET STATISTICS 0;

CREATE INDEX tombstones_unpurged ON public.tombstones USING btree (recv_seq) WHERE (purged_at IS NULL);

CREATE INDEX watched_memories_digests ON public.watched_memories USING btree (memory_id) WHERE (digest IS NOT NULL);

CREATE INDEX withdrawals_agent ON public.withdrawals USING btree (agent_id);

CREATE INDEX withdrawals_project ON public.withdrawals USING btree (project_id, recv_seq);

CREATE INDEX withdrawals_record ON public.withdrawals USING btree (public.record_id(wire));
ALTER INDEX public.withdrawals_record ALTER COLUMN 1 SET STATISTICS 0;

CREATE STATISTICS public.memories_with_user ON num_nonnulls(user_id) FROM public.memories;

CREATE TRIGGER agent_cards_noted AFTER INSERT OR DELETE OR UPDATE ON public.agent_cards FOR EACH ROW EXECUTE FUNCTION public.note_topic('access');

CREATE TRIGGER agents_noted AFTER INSERT OR DELETE OR UPDATE OF name, description, read_policy, policy_group, project_id ON public.agents FOR EACH ROW EXECUTE FUNCTION public.note_topic('agents');

CREATE TRIGGER aggregates_deleted AFTER DELETE ON public.memories FOR EACH ROW WHEN ((old.kind = ANY (ARRAY['l1'::text, 'l2'::text, 'beacon'::text]))) EXECUTE FUNCTION public.aggregates_deleted();

CREATE TRIGGER deliveries_append BEFORE UPDATE OF seq, diff_id, memory_id, project_id, recipient_kind, recipient, status, at, number ON public.deliveries FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER deliveries_keep BEFORE DELETE ON public.deliveries FOR EACH ROW EXECUTE FUNCTION public.refuse_delete_unless_purging();

CREATE TRIGGER diff_marks_immutable BEFORE UPDATE ON public.diff_marks FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER diffs_immutable BEFORE UPDATE OF diff_id, kind, project_id, agent_id, agent_epoch, project_epoch, memory_id, origin_node, hlc, model, q8, body, sig, expires_at ON public.diffs FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER embeddings_changed AFTER UPDATE OF vector ON public.embeddings FOR EACH ROW WHEN ((old.cluster_id IS NOT NULL)) EXECUTE FUNCTION public.embeddings_changed();

CREATE TRIGGER embeddings_deleted AFTER DELETE ON public.embeddings REFERENCING OLD TABLE AS deleted_rows FOR EACH STATEMENT EXECUTE FUNCTION public.embeddings_deleted();

CREATE TRIGGER embeddings_deleted_in_switch AFTER DELETE ON public.embeddings REFERENCING OLD TABLE AS deleted_rows FOR EACH STATEMENT EXECUTE FUNCTION public.drop_other_vectors();

CREATE TRIGGER entity_dependencies_delete AFTER DELETE ON public.entity_dependencies REFERENCING OLD TABLE AS old_links FOR EACH STATEMENT EXECUTE FUNCTION public.record_dependency();

CREATE TRIGGER entity_dependencies_insert AFTER INSERT ON public.entity_dependencies REFERENCING NEW TABLE AS new_links FOR EACH STATEMENT EXECUTE FUNCTION public.record_dependency();

CREATE TRIGGER entity_dependencies_update AFTER UPDATE ON public.entity_dependencies REFERENCING OLD TABLE AS old_links NEW TABLE AS new_links FOR EACH STATEMENT EXECUTE FUNCTION public.record_dependency();

CREATE TRIGGER entity_dependency_history_append BEFORE UPDATE ON public.entity_dependency_history FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER entity_dependency_history_keep BEFORE DELETE ON public.entity_dependency_history FOR EACH ROW EXECUTE FUNCTION public.refuse_delete_unless_purging();

CREATE TRIGGER erasure_documents_keep BEFORE DELETE OR UPDATE ON public.erasure_documents FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER erasure_requests_keep BEFORE DELETE OR UPDATE ON public.erasure_requests FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER erasures_forward BEFORE UPDATE ON public.erasures FOR EACH ROW EXECUTE FUNCTION public.erasures_forward();

CREATE TRIGGER erasures_keep BEFORE DELETE ON public.erasures FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER erasures_noted AFTER INSERT OR UPDATE OF state ON public.erasures FOR EACH ROW EXECUTE FUNCTION public.note_topic('hidden');

CREATE TRIGGER erasures_stay BEFORE UPDATE OF erasure_id, scope_id, epoch, role, basis, request_digest, requester, requested_by, requested_at, due_by, started_at, config, intent_seq ON public.erasures FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER fences_keep BEFORE DELETE ON public.fences FOR EACH ROW EXECUTE FUNCTION public.refuse_delete_unless_purging();

CREATE TRIGGER fences_stay BEFORE UPDATE OF scope_kind, scope_handle, epoch_floor, erasure_id, wire, recv_seq, projects, home ON public.fences FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER floors_forward BEFORE UPDATE ON public.gossip_floors FOR EACH ROW EXECUTE FUNCTION public.floors_forward();

CREATE TRIGGER floors_keep BEFORE DELETE OR UPDATE OF project_id ON public.gossip_floors FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER forks_keep BEFORE DELETE OR UPDATE OF log_id, size, root, head, rival, seen_at ON public.ledger_forks FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER forks_settled BEFORE UPDATE ON public.ledger_forks FOR EACH ROW WHEN ((old.settled_at IS NOT NULL)) EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER graphs_noted AFTER INSERT ON public.graphs FOR EACH ROW EXECUTE FUNCTION public.note_topic('graphs');

CREATE TRIGGER holds_keep BEFORE DELETE ON public.erasure_holds FOR EACH ROW WHEN ((old.released_at IS NULL)) EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER holds_released BEFORE UPDATE ON public.erasure_holds FOR EACH ROW WHEN ((old.released_at IS NOT NULL)) EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER holds_stay BEFORE UPDATE OF hold_id, scope_id, memory_id, ground, placed_by, placed_at, review_at ON public.erasure_holds FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER issued_tokens_noted AFTER INSERT OR UPDATE OF revoked_at ON public.issued_tokens FOR EACH ROW WHEN ((new.revoked_at IS NOT NULL)) EXECUTE FUNCTION public.note_topic('tokens');

CREATE TRIGGER ledger_keep BEFORE DELETE OR UPDATE ON public.ledger FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER ledger_keep_all BEFORE TRUNCATE ON public.ledger FOR EACH STATEMENT EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER member_records_noted AFTER INSERT OR UPDATE ON public.node_state FOR EACH ROW WHEN (starts_with(new.key, 'member:'::text)) EXECUTE FUNCTION public.note_topic('access');

CREATE TRIGGER members_forward BEFORE UPDATE ON public.members FOR EACH ROW EXECUTE FUNCTION public.members_forward();

CREATE TRIGGER memories_changed AFTER UPDATE ON public.memories FOR EACH ROW WHEN (((old.kind = 'cell'::text) AND ((old.deleted_at IS DISTINCT FROM new.deleted_at) OR ((old.superseded_by)::bytea IS DISTINCT FROM (new.superseded_by)::bytea) OR (old.visibility IS DISTINCT FROM new.visibility) OR ((old.project_id)::bytea IS DISTINCT FROM (new.project_id)::bytea) OR (old.content IS DISTINCT FROM new.content)))) EXECUTE FUNCTION public.memories_changed();

CREATE TRIGGER memories_deleted AFTER DELETE ON public.memories REFERENCING OLD TABLE AS deleted_rows FOR EACH STATEMENT EXECUTE FUNCTION public.note_deletions();

CREATE TRIGGER memories_held AFTER INSERT ON public.memories FOR EACH ROW WHEN ((new.user_id IS NOT NULL)) EXECUTE FUNCTION public.hold_user_memories();

CREATE TRIGGER memories_rewritten AFTER UPDATE OF content, agent_id, project_id ON public.memories FOR EACH ROW WHEN (((old.content <> new.content) OR ((old.agent_id)::bytea <> (new.agent_id)::bytea) OR ((old.project_id)::bytea IS DISTINCT FROM (new.project_id)::bytea))) EXECUTE FUNCTION public.drop_outdated_vector();

CREATE TRIGGER memories_stamp BEFORE UPDATE ON public.memories FOR EACH ROW WHEN ((old.seen_count = new.seen_count)) EXECUTE FUNCTION public.stamp_change();

CREATE TRIGGER memories_unheard AFTER DELETE ON public.memories REFERENCING OLD TABLE AS deleted_rows FOR EACH STATEMENT EXECUTE FUNCTION public.drop_news_digests();

CREATE TRIGGER memory_entity_mentions_delete AFTER DELETE ON public.memory_entity_mentions REFERENCING OLD TABLE AS changed_links FOR EACH STATEMENT EXECUTE FUNCTION public.count_mentions();

CREATE TRIGGER memory_entity_mentions_insert AFTER INSERT ON public.memory_entity_mentions REFERENCING NEW TABLE AS changed_links FOR EACH STATEMENT EXECUTE FUNCTION public.count_mentions();

CREATE TRIGGER projects_noted AFTER INSERT OR DELETE OR UPDATE ON public.projects FOR EACH ROW EXECUTE FUNCTION public.note_topic('access');

CREATE TRIGGER recipients_forward BEFORE UPDATE ON public.erasure_recipients FOR EACH ROW EXECUTE FUNCTION public.recipients_forward();

CREATE TRIGGER recipients_keep BEFORE DELETE OR UPDATE OF erasure_id, node_id, source ON public.erasure_recipients FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER scopes_forward BEFORE UPDATE ON public.scopes FOR EACH ROW EXECUTE FUNCTION public.scopes_forward();

CREATE TRIGGER scopes_keep BEFORE DELETE ON public.scopes FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER scopes_noted AFTER UPDATE OF open_epoch, closed_epoch, moved_to ON public.scopes FOR EACH ROW WHEN ((new.kind = ANY (ARRAY['agent'::text, 'project'::text]))) EXECUTE FUNCTION public.note_topic('agents', 'hidden');

CREATE TRIGGER selected_memories_noted AFTER INSERT ON public.selected_memories FOR EACH STATEMENT EXECUTE FUNCTION public.note_topic('hidden');

CREATE TRIGGER subject_requests_decided BEFORE UPDATE OF due_at, extension_reason, decision, refusal_ground, decided_at ON public.subject_requests FOR EACH ROW WHEN ((old.decided_at IS NOT NULL)) EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER subject_requests_keep BEFORE DELETE ON public.subject_requests FOR EACH ROW WHEN ((old.decided_at IS NULL)) EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER subject_requests_stay BEFORE UPDATE OF number, reference, basis, received_at ON public.subject_requests FOR EACH ROW EXECUTE FUNCTION public.refuse_change();

CREATE TRIGGER tombstones_noted AFTER INSERT ON public.tombstones FOR EACH STATEMENT EXECUTE FUNCTION public.note_topic('hidden');

CREATE TRIGGER witnessed_forward BEFORE UPDATE ON public.witnessed_heads FOR EACH ROW EXECUTE FUNCTION public.witnessed_forward();

CREATE TRIGGER witnessed_keep BEFORE DELETE ON public.witnessed_heads FOR EACH ROW EXECUTE FUNCTION public.witnessed_keep();

CREATE TRIGGER witnessed_stay BEFORE UPDATE ON public.witnessed_heads FOR EACH ROW WHEN ((((new.log_id)::bytea <> (old.log_id)::bytea) OR ((new.size = old.size) AND ((new.root)::bytea <> (old.root)::bytea)))) EXECUTE FUNCTION public.refuse_change();

ALTER TABLE ONLY public.derived_memories
    ADD CONSTRAINT derived_memories_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.derived_memories
    ADD CONSTRAINT derived_memories_memory_id_fkey FOREIGN KEY (memory_id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entities
    ADD CONSTRAINT entities_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_aliases
    ADD CONSTRAINT entity_aliases_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_aliases
    ADD CONSTRAINT entity_aliases_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_aspects
    ADD CONSTRAINT entity_aspects_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_aspects
    ADD CONSTRAINT entity_aspects_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_attributes
    ADD CONSTRAINT entity_attributes_aspect_id_fkey FOREIGN KEY (aspect_id) REFERENCES public.entity_aspects(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_attributes
    ADD CONSTRAINT entity_attributes_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_attributes
    ADD CONSTRAINT entity_attributes_id_fkey FOREIGN KEY (id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_communities
    ADD CONSTRAINT entity_communities_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_communities
    ADD CONSTRAINT entity_communities_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_comparisons
    ADD CONSTRAINT entity_comparisons_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_comparisons
    ADD CONSTRAINT entity_comparisons_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_aspect_id_fkey FOREIGN KEY (aspect_id) REFERENCES public.entity_aspects(id) ON DELETE SET NULL;

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_memory_id_fkey FOREIGN KEY (memory_id) REFERENCES public.memories(id) ON DELETE SET NULL;

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_source_entity_id_fkey FOREIGN KEY (source_entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_dependencies
    ADD CONSTRAINT entity_dependencies_target_entity_id_fkey FOREIGN KEY (target_entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.entity_dependency_history
    ADD CONSTRAINT entity_dependency_history_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.epistemic_assertions
    ADD CONSTRAINT epistemic_assertions_claim_id_fkey FOREIGN KEY (claim_id) REFERENCES public.entity_attributes(id) ON DELETE SET NULL;

ALTER TABLE ONLY public.epistemic_assertions
    ADD CONSTRAINT epistemic_assertions_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.epistemic_assertions
    ADD CONSTRAINT epistemic_assertions_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.epistemic_assertions
    ADD CONSTRAINT epistemic_assertions_id_fkey FOREIGN KEY (id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.erasure_holds
    ADD CONSTRAINT erasure_holds_scope_id_fkey FOREIGN KEY (scope_id) REFERENCES public.scopes(scope_id);

ALTER TABLE ONLY public.erasures
    ADD CONSTRAINT erasures_scope_id_fkey FOREIGN KEY (scope_id) REFERENCES public.scopes(scope_id);

ALTER TABLE ONLY public.issued_tokens
    ADD CONSTRAINT issued_tokens_scope_id_fkey FOREIGN KEY (scope_id) REFERENCES public.scopes(scope_id);

ALTER TABLE ONLY public.memory_accesses
    ADD CONSTRAINT memory_accesses_memory_id_fkey FOREIGN KEY (memory_id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.memory_entity_mentions
    ADD CONSTRAINT memory_entity_mentions_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.memory_entity_mentions
    ADD CONSTRAINT memory_entity_mentions_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.memory_entity_mentions
    ADD CONSTRAINT memory_entity_mentions_memory_id_fkey FOREIGN KEY (memory_id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.memory_hints
    ADD CONSTRAINT memory_hints_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.memory_hints
    ADD CONSTRAINT memory_hints_memory_id_fkey FOREIGN KEY (memory_id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.ontology_contradictions
    ADD CONSTRAINT ontology_contradictions_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.ontology_contradictions
    ADD CONSTRAINT ontology_contradictions_left_id_fkey FOREIGN KEY (left_id) REFERENCES public.entity_attributes(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.ontology_contradictions
    ADD CONSTRAINT ontology_contradictions_right_id_fkey FOREIGN KEY (right_id) REFERENCES public.entity_attributes(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.ontology_proposals
    ADD CONSTRAINT ontology_proposals_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;

ALTER TABLE ONLY public.order_answers
    ADD CONSTRAINT order_answers_order_id_fkey FOREIGN KEY (order_id) REFERENCES public.officer_orders(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.session_contexts
    ADD CONSTRAINT session_contexts_session_id_fkey FOREIGN KEY (session_id) REFERENCES public.sessions(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.session_memories
    ADD CONSTRAINT session_memories_context_id_fkey FOREIGN KEY (context_id) REFERENCES public.session_contexts(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.session_memories
    ADD CONSTRAINT session_memories_memory_id_fkey FOREIGN KEY (memory_id) REFERENCES public.memories(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.task_meta
    ADD CONSTRAINT task_meta_entity_id_fkey FOREIGN KEY (entity_id) REFERENCES public.entities(id) ON DELETE CASCADE;

ALTER TABLE ONLY public.task_meta
    ADD CONSTRAINT task_meta_graph_id_fkey FOREIGN KEY (graph_id) REFERENCES public.graphs(graph_id) ON DELETE CASCADE;
