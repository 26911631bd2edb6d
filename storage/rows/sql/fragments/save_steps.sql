-- Writes those `steps` whose memories are in `walking`: the state of each walk, and for each recipient an intent and
-- a possible holder. A holder that has stored an earlier version stays `stored`.
steps AS MATERIALIZED (
    SELECT w.* FROM unnest((SELECT :steps::walk_step[])) AS w
    WHERE w.memory_id = ANY (ARRAY(SELECT id::bytea FROM walking))
), states AS (
    INSERT INTO seen (diff_id, first_hlc, drop_after, energy_in, energy_out, fanout, sent, senders, outcome)
    SELECT diff_id, first_hlc, drop_after, energy_in, energy_out, fanout, sent, senders, outcome FROM steps
    ON CONFLICT (diff_id) DO UPDATE SET
        energy_in = excluded.energy_in, energy_out = excluded.energy_out, fanout = excluded.fanout,
        sent = excluded.sent, senders = excluded.senders, outcome = excluded.outcome
), intents AS (
    INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient, status, at)
    SELECT diff_id, memory_id, project_id, 'peer', peer, 'intent', at FROM steps, unnest(recipients) AS peer
    ON CONFLICT (diff_id, recipient_kind, recipient) WHERE status = 'intent' DO NOTHING
), possible_holders AS (
    INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state)
    SELECT memory_id, peer, project_id, agent_id, 'possible' FROM steps, unnest(recipients) AS peer
    ON CONFLICT (memory_id, peer_id) DO UPDATE SET state = 'possible' WHERE holders.state <> 'stored'
)
