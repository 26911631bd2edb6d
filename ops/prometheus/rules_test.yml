# Each alert fires for a lasting fault, not before its time, and not on a node that recovers.
# Every series of "a" is one that a new node exports; tests/e2e/runtime/test_health.py checks that.

rule_files: [rules.yml]
evaluation_interval: 5m

tests:
  - name: a node with every fault
    interval: 1m
    input_series:
      - {series: 'up{instance="a", job="mnemesh"}', values: 0x1560}
      - {series: 'mnemesh_http_requests_total{instance="a", method="POST", route="/api/memory/recall", status="200"}', values: 0+90x1560}
      - {series: 'mnemesh_http_requests_total{instance="a", method="POST", route="/api/memory/recall", status="503"}', values: 0+10x1560}
      - {series: 'mnemesh_node_problems{instance="a", code="disk_low"}', values: 1x1560}
      - {series: 'mnemesh_node_problems{instance="a", code="https_expiring"}', values: 1x1560}
      - {series: 'mnemesh_node_problems{instance="a", code="ledger_fork"}', values: 0x10 1x1549}
      - {series: 'mnemesh_node_consecutive_failures{instance="a", task="consolidation"}', values: 2+1x1560}
      - {series: 'mnemesh_gossip_quarantined{instance="a"}', values: 1x1560}
      - {series: 'mnemesh_gossip_members{instance="a", status="dead"}', values: 2x1560}
      - {series: 'mnemesh_gossip_outbox_oldest_seconds{instance="a", topic="gossip.tombstone"}', values: 0+60x1560}
      - {series: 'mnemesh_gossip_tomb_pending{instance="a"}', values: 3x1560}
      - {series: 'mnemesh_gossip_resurrection_blocked_total{instance="a", guard="G1"}', values: 0+1x1560}
      - {series: 'mnemesh_erasure_oldest_open_seconds{instance="a"}', values: 0+60x1560}
      - {series: 'mnemesh_erasure_requests{instance="a", state="due_soon"}', values: 2x1560}
      - {series: 'mnemesh_node_problems{instance="a", code="hold_review"}', values: 1x1560}
      - {series: 'mnemesh_erasure_residues_total{instance="a", place="rows of memories"}', values: 0x10 1x1549}
      - {series: 'mnemesh_retention_failed_steps_total{instance="a", step="history"}', values: 0x10 1x359 2x359 3x829}
      - {series: 'mnemesh_node_problems{instance="a", code="retention_behind"}', values: 1x1560}
      - {series: 'mnemesh_hot_degraded{instance="a"}', values: 1x1560}
      - {series: 'mnemesh_hot_measured_recall{instance="a"}', values: 0.8x1560}
      - {series: 'mnemesh_reload_reloads_total{instance="a", status="rejected"}', values: 0x10 1x1549}
    alert_rule_test:
      - {alertname: MnemeshDown, eval_time: 1m, exp_alerts: []}
      - alertname: MnemeshDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: a, job: mnemesh, severity: critical}
            exp_annotations:
              summary: "a does not serve"
              runbook: ops/runbooks/MnemeshDown.md
      - {alertname: MnemeshRequestsFail, eval_time: 4m, exp_alerts: []}
      - alertname: MnemeshRequestsFail
        eval_time: 12m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: "a fails 10% of the requests"
              runbook: ops/runbooks/MnemeshRequestsFail.md
      - {alertname: MnemeshTaskFails, eval_time: 9m, exp_alerts: []}
      - alertname: MnemeshTaskFails
        eval_time: 11m
        exp_alerts:
          - exp_labels: {instance: a, task: consolidation, severity: warning}
            exp_annotations:
              summary: "a: consolidation keeps failing"
              runbook: ops/runbooks/MnemeshTaskFails.md
      - {alertname: MnemeshDiskLow, eval_time: 4m, exp_alerts: []}
      - alertname: MnemeshDiskLow
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a has little or no disk space left, or cannot write"
              runbook: ops/runbooks/MnemeshDiskLow.md
      - {alertname: MnemeshCertificateExpires, eval_time: 59m, exp_alerts: []}
      - alertname: MnemeshCertificateExpires
        eval_time: 61m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a has a certificate that expires within 30 days"
              runbook: ops/runbooks/MnemeshCertificateExpires.md
      - {alertname: MnemeshLedgerForked, eval_time: 9m, exp_alerts: []}
      - alertname: MnemeshLedgerForked
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: "a has seen a ledger of erasures that contradicts its signed state"
              runbook: ops/runbooks/MnemeshLedgerForked.md
      - {alertname: MnemeshQuarantined, eval_time: 14m, exp_alerts: []}
      - alertname: MnemeshQuarantined
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a sends no memories to its peers"
              runbook: ops/runbooks/MnemeshQuarantined.md
      - {alertname: MnemeshMembersDead, eval_time: 59m, exp_alerts: []}
      - alertname: MnemeshMembersDead
        eval_time: 61m
        exp_alerts:
          - exp_labels: {instance: a, status: dead, severity: warning}
            exp_annotations:
              summary: "a has not reached 2 nodes for an hour"
              runbook: ops/runbooks/MnemeshMembersDead.md
      - {alertname: MnemeshOutboxStuck, eval_time: 1h, exp_alerts: []}
      - alertname: MnemeshOutboxStuck
        eval_time: 1h20m
        exp_alerts:
          - exp_labels: {instance: a, topic: gossip.tombstone, severity: warning}
            exp_annotations:
              summary: "a: gossip.tombstone waits for a peer for 1h 20m 0s"
              runbook: ops/runbooks/MnemeshOutboxStuck.md
      - {alertname: MnemeshDeletionsPending, eval_time: 23h, exp_alerts: []}
      - alertname: MnemeshDeletionsPending
        eval_time: 25h
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a: peers have not confirmed 3 deletions"
              runbook: ops/runbooks/MnemeshDeletionsPending.md
      - {alertname: MnemeshForgottenReturns, eval_time: 5h, exp_alerts: []}
      - alertname: MnemeshForgottenReturns
        eval_time: 7h
        exp_alerts:
          - exp_labels: {instance: a, guard: G1, severity: warning}
            exp_annotations:
              summary: "a is still sent memories that were forgotten"
              runbook: ops/runbooks/MnemeshForgottenReturns.md
      - {alertname: MnemeshErasureOpen, eval_time: 23h, exp_alerts: []}
      - alertname: MnemeshErasureOpen
        eval_time: 25h
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a: an erasure is open for 1d 1h 0m 0s"
              runbook: ops/runbooks/MnemeshErasureOpen.md
      - {alertname: MnemeshRequestDue, eval_time: 5m, exp_alerts: []}
      - alertname: MnemeshRequestDue
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a: 2 persons must get an answer soon"
              runbook: ops/runbooks/MnemeshRequestDue.md
      - {alertname: MnemeshHoldReview, eval_time: 5m, exp_alerts: []}
      - alertname: MnemeshHoldReview
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, code: hold_review, severity: warning}
            exp_annotations:
              summary: "a: the day to review a legal hold has come"
              runbook: ops/runbooks/MnemeshHoldReview.md
      - {alertname: MnemeshErasureResidue, eval_time: 5m, exp_alerts: []}
      - alertname: MnemeshErasureResidue
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, place: rows of memories, severity: critical}
            exp_annotations:
              summary: "a: an erasure left records in rows of memories"
              runbook: ops/runbooks/MnemeshErasureResidue.md
      - {alertname: MnemeshRetentionFails, eval_time: 1h, exp_alerts: []}
      - alertname: MnemeshRetentionFails
        eval_time: 6h30m
        exp_alerts:
          - exp_labels: {instance: a, step: history, severity: warning}
            exp_annotations:
              summary: "a: the retention step history fails"
              runbook: ops/runbooks/MnemeshRetentionFails.md
      - {alertname: MnemeshRetentionBehind, eval_time: 25m, exp_alerts: []}
      - alertname: MnemeshRetentionBehind
        eval_time: 31m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a keeps data for longer than its retention settings allow"
              runbook: ops/runbooks/MnemeshRetentionBehind.md
      - {alertname: MnemeshGraphDegraded, eval_time: 14m, exp_alerts: []}
      - alertname: MnemeshGraphDegraded
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a searches without its hot graph"
              runbook: ops/runbooks/MnemeshGraphDegraded.md
      - {alertname: MnemeshRecallLow, eval_time: 59m, exp_alerts: []}
      - alertname: MnemeshRecallLow
        eval_time: 61m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: "a finds 80% of the nearest memories"
              runbook: ops/runbooks/MnemeshRecallLow.md
      - {alertname: MnemeshReloadRejected, eval_time: 5m, exp_alerts: []}
      - alertname: MnemeshReloadRejected
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, status: rejected, severity: warning}
            exp_annotations:
              summary: "a rejected a change of agent.yaml"
              runbook: ops/runbooks/MnemeshReloadRejected.md

  - name: a node without lasting faults
    interval: 1m
    input_series:
      - {series: 'up{instance="a", job="mnemesh"}', values: 1x1560}
      - {series: 'mnemesh_http_requests_total{instance="a", method="POST", route="/api/memory/recall", status="200"}', values: 0+99x1560}
      - {series: 'mnemesh_http_requests_total{instance="a", method="POST", route="/api/memory/recall", status="503"}', values: 0+1x1560}
      - {series: 'mnemesh_node_problems{instance="a", code="disk_low"}', values: 1x3 0x1556}
      - {series: 'mnemesh_node_problems{instance="a", code="https_expiring"}', values: 0x1560}
      - {series: 'mnemesh_node_problems{instance="a", code="snapshot_failed"}', values: 1x3 0x1556}
      - {series: 'mnemesh_node_consecutive_failures{instance="a", task="embedder"}', values: 1+1x6 0x1553}
      - {series: 'mnemesh_gossip_quarantined{instance="a"}', values: 1x5 0x1554}
      - {series: 'mnemesh_gossip_members{instance="a", status="dead"}', values: 2x30 0x1529}
      - {series: 'mnemesh_gossip_outbox_oldest_seconds{instance="a", topic="gossip.tombstone"}', values: 0+60x30 0x1529}
      - {series: 'mnemesh_gossip_tomb_pending{instance="a"}', values: 3x600 0x959}
      - {series: 'mnemesh_gossip_resurrection_blocked_total{instance="a", guard="G1"}', values: 0x60 1x1499}
      - {series: 'mnemesh_erasure_oldest_open_seconds{instance="a"}', values: 0+60x600 0x959}
      - {series: 'mnemesh_erasure_requests{instance="a", state="open"}', values: 3x1560}
      - {series: 'mnemesh_erasure_residues_total{instance="a", place="rows of memories"}', values: 0x1560}
      - {series: 'mnemesh_retention_failed_steps_total{instance="a", step="history"}', values: 0x10 1x1549}
      - {series: 'mnemesh_node_problems{instance="a", code="retention_behind"}', values: 1x15 0x1544}
      - {series: 'mnemesh_hot_degraded{instance="a"}', values: 1x10 0x1549}
      - {series: 'mnemesh_hot_measured_recall{instance="a"}', values: 0.95x1560}
      - {series: 'mnemesh_reload_reloads_total{instance="a", status="rejected"}', values: 0x1560}
    alert_rule_test:
      - {alertname: MnemeshDown, eval_time: 6m, exp_alerts: []}
      - {alertname: MnemeshRequestsFail, eval_time: 12m, exp_alerts: []}
      - {alertname: MnemeshTaskFails, eval_time: 11m, exp_alerts: []}
      - {alertname: MnemeshDiskLow, eval_time: 6m, exp_alerts: []}
      - {alertname: MnemeshCertificateExpires, eval_time: 61m, exp_alerts: []}
      - {alertname: MnemeshLedgerForked, eval_time: 61m, exp_alerts: []}
      - {alertname: MnemeshQuarantined, eval_time: 16m, exp_alerts: []}
      - {alertname: MnemeshMembersDead, eval_time: 61m, exp_alerts: []}
      - {alertname: MnemeshOutboxStuck, eval_time: 1h20m, exp_alerts: []}
      - {alertname: MnemeshDeletionsPending, eval_time: 25h, exp_alerts: []}
      - {alertname: MnemeshForgottenReturns, eval_time: 7h, exp_alerts: []}
      - {alertname: MnemeshErasureOpen, eval_time: 25h, exp_alerts: []}
      - {alertname: MnemeshRequestDue, eval_time: 16m, exp_alerts: []}
      - {alertname: MnemeshHoldReview, eval_time: 16m, exp_alerts: []}
      - {alertname: MnemeshErasureResidue, eval_time: 16m, exp_alerts: []}
      - {alertname: MnemeshRetentionFails, eval_time: 6h30m, exp_alerts: []}
      - {alertname: MnemeshRetentionBehind, eval_time: 31m, exp_alerts: []}
      - {alertname: MnemeshGraphDegraded, eval_time: 16m, exp_alerts: []}
      - {alertname: MnemeshRecallLow, eval_time: 61m, exp_alerts: []}
      - {alertname: MnemeshReloadRejected, eval_time: 16m, exp_alerts: []}

  - name: residue that was found before the first scrape
    interval: 1m
    input_series:
      - {series: 'mnemesh_erasure_residues_total{instance="a", place="rows of memories"}', values: _x10 1x200}
    alert_rule_test:
      - alertname: MnemeshErasureResidue
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: a, place: rows of memories, severity: critical}
            exp_annotations:
              summary: "a: an erasure left records in rows of memories"
              runbook: ops/runbooks/MnemeshErasureResidue.md
      - {alertname: MnemeshErasureResidue, eval_time: 2h, exp_alerts: []}

  - name: a cluster with every fault
    interval: 1m
    input_series:
      - {series: 'haproxy_backend_active_servers{instance="lb", proxy="active"}', values: 0x20}
      - {series: 'haproxy_server_status{instance="lb", proxy="readers", server="reader1", state="UP"}', values: 0x20}
      - {series: 'mnemesh_node_role{instance="node1", cluster="c", role="standby"}', values: 0x20}
      - {series: 'mnemesh_node_role{instance="single", role="standby"}', values: 0x20}
      - {series: 'patroni_sync_standby{name="one", scope="mnemesh"}', values: 0x20}
      - {series: 'patroni_dcs_last_seen{name="one", scope="mnemesh"}', values: 0x20}
    alert_rule_test:
      - alertname: MnemeshNoActiveNode
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: lb, proxy: active, severity: critical}
            exp_annotations:
              summary: "lb finds no active node"
              runbook: ops/runbooks/MnemeshNoActiveNode.md
      - alertname: MnemeshNoStandby
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: c, severity: warning}
            exp_annotations:
              summary: "c has no standby"
              runbook: ops/runbooks/MnemeshNoStandby.md
      - alertname: MnemeshReaderDown
        eval_time: 16m
        exp_alerts:
          - exp_labels: {instance: lb, proxy: readers, server: reader1, state: UP, severity: warning}
            exp_annotations:
              summary: "reader1 does not answer recalls"
              runbook: ops/runbooks/MnemeshReaderDown.md
      - alertname: MnemeshNoReplica
        eval_time: 16m
        exp_alerts:
          - exp_labels: {scope: mnemesh, severity: critical}
            exp_annotations:
              summary: "mnemesh has no synchronous replica, so writes wait"
              runbook: ops/runbooks/MnemeshNoReplica.md
      - alertname: MnemeshEtcdLost
        eval_time: 16m
        exp_alerts:
          - exp_labels: {name: one, scope: mnemesh, severity: warning}
            exp_annotations:
              summary: "one cannot reach etcd"
              runbook: ops/runbooks/MnemeshEtcdLost.md

  - name: a cluster that fails over
    interval: 1m
    input_series:
      - {series: 'haproxy_backend_active_servers{instance="lb", proxy="active"}', values: 1x9 0 1x10}
      - {series: 'haproxy_server_status{instance="lb", proxy="readers", server="reader1", state="UP"}', values: 1x9 0 1x10}
      - {series: 'mnemesh_node_role{instance="node1", cluster="c", role="standby"}', values: 1x9 0 1x10}
      - {series: 'mnemesh_node_role{instance="single", role="standby"}', values: 0x20}
      - {series: 'patroni_sync_standby{name="one", scope="mnemesh"}', values: 1x9 0 1x10}
      - {series: 'patroni_dcs_last_seen{name="one", scope="mnemesh"}', values: 0+60x20}
    alert_rule_test:
      - {alertname: MnemeshNoActiveNode, eval_time: 11m, exp_alerts: []}
      - {alertname: MnemeshNoStandby, eval_time: 11m, exp_alerts: []}
      - {alertname: MnemeshReaderDown, eval_time: 11m, exp_alerts: []}
      - {alertname: MnemeshNoReplica, eval_time: 11m, exp_alerts: []}
      - {alertname: MnemeshEtcdLost, eval_time: 11m, exp_alerts: []}
