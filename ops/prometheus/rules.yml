# Alert rules for mnemesh nodes; `promtool test rules rules_test.yml` shows when each one fires.
#
# In prometheus.yml, with a token of `mnemesh token create --role operator --all --ttl 365d`, or with
# `auth.open_metrics: true` in agent.yaml and no authorization:
#
#   rule_files: [rules.yml]
#   scrape_configs:
#     - job_name: mnemesh
#       authorization: {credentials_file: /etc/prometheus/mnemesh-token}
#       static_configs: [{targets: ["127.0.0.1:3850"]}]
#
# For the set-up of ops/ha, list every node and reader with a label `cluster`, and add:
#
#     - job_name: haproxy
#       static_configs: [{targets: ["10.0.0.1:8405", "10.0.0.2:8405"]}]
#     - job_name: patroni
#       static_configs: [{targets: ["10.0.0.1:8008", "10.0.0.2:8008", "10.0.0.3:8008"]}]
#
# `runbook` is the page of the alert in the repository.

groups:
  - name: mnemesh
    rules:
      - alert: MnemeshDown
        expr: up{job="mnemesh"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not serve"
          runbook: ops/runbooks/MnemeshDown.md

      - alert: MnemeshRequestsFail
        expr: >-
          sum by (instance) (rate(mnemesh_http_requests_total{status=~"5.."}[5m]))
          / sum by (instance) (rate(mnemesh_http_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} fails {{ $value | humanizePercentage }} of the requests"
          runbook: ops/runbooks/MnemeshRequestsFail.md

      - alert: MnemeshTaskFails
        expr: mnemesh_node_consecutive_failures > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.task }} keeps failing"
          runbook: ops/runbooks/MnemeshTaskFails.md

      - alert: MnemeshDiskLow
        expr: max by (instance) (mnemesh_node_problems{code=~"disk_.*|no_space"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has little or no disk space left, or cannot write"
          runbook: ops/runbooks/MnemeshDiskLow.md

      - alert: MnemeshCertificateExpires
        expr: max by (instance) (mnemesh_node_problems{code=~"certificate_expiring|https_expiring"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a certificate that expires within 30 days"
          runbook: ops/runbooks/MnemeshCertificateExpires.md

      - alert: MnemeshLedgerForked
        expr: max by (instance) (mnemesh_node_problems{code="ledger_fork"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has seen a ledger of erasures that contradicts its signed state"
          runbook: ops/runbooks/MnemeshLedgerForked.md

      - alert: MnemeshQuarantined
        expr: mnemesh_gossip_quarantined == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sends no memories to its peers"
          runbook: ops/runbooks/MnemeshQuarantined.md

      - alert: MnemeshMembersDead
        expr: mnemesh_gossip_members{status="dead"} > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not reached {{ $value }} nodes for an hour"
          runbook: ops/runbooks/MnemeshMembersDead.md

      - alert: MnemeshOutboxStuck
        expr: max by (instance, topic) (mnemesh_gossip_outbox_oldest_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.topic }} waits for a peer for {{ $value | humanizeDuration }}"
          runbook: ops/runbooks/MnemeshOutboxStuck.md

      - alert: MnemeshDeletionsPending
        expr: mnemesh_gossip_tomb_pending > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: peers have not confirmed {{ $value }} deletions"
          runbook: ops/runbooks/MnemeshDeletionsPending.md

      - alert: MnemeshForgottenReturns
        expr: increase(mnemesh_gossip_resurrection_blocked_total[1h]) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still sent memories that were forgotten"
          runbook: ops/runbooks/MnemeshForgottenReturns.md

      - alert: MnemeshErasureOpen
        expr: mnemesh_erasure_oldest_open_seconds > 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: an erasure is open for {{ $value | humanizeDuration }}"
          runbook: ops/runbooks/MnemeshErasureOpen.md

      - alert: MnemeshRequestDue
        expr: sum by (instance) (mnemesh_erasure_requests{state=~"due_soon|overdue"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} persons must get an answer soon"
          runbook: ops/runbooks/MnemeshRequestDue.md

      - alert: MnemeshHoldReview
        expr: mnemesh_node_problems{code="hold_review"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the day to review a legal hold has come"
          runbook: ops/runbooks/MnemeshHoldReview.md

      - alert: MnemeshErasureResidue
        # The second part covers an erasure that resumed at startup, before the first scrape.
        expr: >-
          increase(mnemesh_erasure_residues_total[1h]) > 0
          or (mnemesh_erasure_residues_total > 0 unless mnemesh_erasure_residues_total offset 1h)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: an erasure left records in {{ $labels.place }}"
          runbook: ops/runbooks/MnemeshErasureResidue.md

      - alert: MnemeshRetentionFails
        # Two failures, also of a step that runs every six hours. `increase` makes one a little more than 1.
        expr: increase(mnemesh_retention_failed_steps_total[13h]) > 1.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the retention step {{ $labels.step }} fails"
          runbook: ops/runbooks/MnemeshRetentionFails.md

      - alert: MnemeshRetentionBehind
        expr: max by (instance) (mnemesh_node_problems{code="retention_behind"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps data for longer than its retention settings allow"
          runbook: ops/runbooks/MnemeshRetentionBehind.md

      - alert: MnemeshGraphDegraded
        expr: mnemesh_hot_degraded == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} searches without its hot graph"
          runbook: ops/runbooks/MnemeshGraphDegraded.md

      - alert: MnemeshRecallLow
        expr: mnemesh_hot_measured_recall < 0.9
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} finds {{ $value | humanizePercentage }} of the nearest memories"
          runbook: ops/runbooks/MnemeshRecallLow.md

      - alert: MnemeshReloadRejected
        expr: increase(mnemesh_reload_reloads_total{status="rejected"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected a change of agent.yaml"
          runbook: ops/runbooks/MnemeshReloadRejected.md

      - alert: MnemeshNoActiveNode
        expr: haproxy_backend_active_servers{proxy="active"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} finds no active node"
          runbook: ops/runbooks/MnemeshNoActiveNode.md

      - alert: MnemeshNoStandby
        expr: sum by (cluster) (mnemesh_node_role{role="standby", cluster!=""}) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has no standby"
          runbook: ops/runbooks/MnemeshNoStandby.md

      - alert: MnemeshReaderDown
        expr: haproxy_server_status{proxy="readers", server=~"reader.*", state="UP"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.server }} does not answer recalls"
          runbook: ops/runbooks/MnemeshReaderDown.md

      - alert: MnemeshNoReplica
        expr: max by (scope) (patroni_sync_standby) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }} has no synchronous replica, so writes wait"
          runbook: ops/runbooks/MnemeshNoReplica.md

      - alert: MnemeshEtcdLost
        expr: time() - patroni_dcs_last_seen > 60
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} cannot reach etcd"
          runbook: ops/runbooks/MnemeshEtcdLost.md
