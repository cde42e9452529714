# Alerts for Quorate. Use one Prometheus job per cluster, with a name that begins with "quorate"; see
# docs/guides/monitoring.md. Critical alerts should page someone; warnings can wait for working hours.
groups:
  - name: quorate-attack-or-fault
    rules:
      # Refusals caused by delays, insufficient quota or stale nonces occur in a healthy cluster and are excluded.
      - alert: QuorateNodeRefused
        expr: sum by (job, instance, result) (increase(quorate_sign_calls_total{result=~"denied|unapproved|conflict|malformed|replayed|security_abort"}[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refused a request that a coordinator had allowed ({{ $labels.result }})"
          runbook: docs/runbooks/alerts.md#quoratenoderefused
      - alert: QuorateNodeKeepsRefusing
        expr: sum by (job, instance, result) (increase(quorate_sign_calls_total{result=~"not_yet|limit|unavailable|internal"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing calls with {{ $labels.result }}"
          runbook: docs/runbooks/alerts.md#quoratenodekeepsrefusing
      - alert: QuorateNodeConvicted
        expr: max by (job, node) (quorate_node_convicted) == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} was blamed for a protocol violation"
          runbook: docs/runbooks/alerts.md#quoratenodeconvicted
      - alert: QuorateShareRetained
        expr: quorate_shares_retained > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} retains a share that the active sharing does not descend from"
          runbook: docs/runbooks/alerts.md#quorateshareretained
      - alert: QuorateKeyFork
        expr: increase(quorate_reshare_certificates_refused_total[15m]) > 0 or quorate_key_shares{state="conflict"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} was shown a reshare certificate that contradicts a key's history"
          runbook: docs/runbooks/alerts.md#quoratekeyfork
      - alert: QuoratePairDisputed
        expr: max by (job, node, peer) (quorate_pair_disputed) == 1
        labels: {severity: critical}
        annotations:
          summary: "ECDSA signing between node {{ $labels.node }} and node {{ $labels.peer }} is disabled after a failed check"
          runbook: docs/runbooks/alerts.md#quoratepairdisputed
      - alert: QuorateSignersStopped
        expr: max by (job) (quorate_signer_sets_stopped) > 0
        labels: {severity: critical}
        annotations:
          summary: "An ECDSA signer set is disabled after invalid signatures"
          runbook: docs/runbooks/alerts.md#quoratesignersstopped
      - alert: QuorateNodeReverted
        expr: quorate_node_reverted == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} was reverted, and it signs nothing until `quorate node recover`"
          runbook: docs/runbooks/alerts.md#quoratenodereverted
      - alert: QuorateFrozen
        expr: max by (job) (quorate_frozen) == 1
        labels: {severity: critical}
        annotations:
          summary: "Signing is stopped by a freeze"
          runbook: docs/runbooks/alerts.md#quoratefrozen
      # The time for a veto can pass within a weekend.
      - alert: QuoratePolicyWaits
        expr: max by (job) (quorate_policy_pending_version) > 0
        labels: {severity: critical}
        annotations:
          summary: "Policy version {{ $value }} is waiting for its delay or its certificate"
          runbook: docs/runbooks/alerts.md#quoratepolicywaits
      - alert: QuorateCredentialSuspended
        expr: max by (job) (quorate_credentials_suspended) > 0
        labels: {severity: warning}
        annotations:
          summary: "A credential is suspended"
          runbook: docs/runbooks/alerts.md#quoratecredentialsuspended
      - alert: QuorateRestricted
        expr: max by (job) (quorate_restrictions) > max by (job) (quorate_restrictions offset 15m)
        labels: {severity: warning}
        annotations:
          summary: "A guardian or a person has added a restriction"
          runbook: docs/runbooks/alerts.md#quoraterestricted
  - name: quorate-signing
    rules:
      # With several coordinators, the one connected to the most nodes counts.
      - alert: QuorateCannotSign
        expr: max by (job) (quorate_spare_nodes) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Too few nodes can sign with some key, or acknowledge and cover some wallet's payments"
          runbook: docs/runbooks/alerts.md#quoratecannotsign
      # The other reasons have separate alerts.
      - alert: QuoratePaymentsBlocked
        expr: quorate_payments_blocked{reason=~"no_policy|no_wallet|no_quorum|request_limit"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot get any payment signed: {{ $labels.reason }}"
          runbook: docs/runbooks/alerts.md#quoratepaymentsblocked
      - alert: QuorateNoNodeToSpare
        expr: max by (job) (quorate_spare_nodes) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "One more node failure will stop signing"
          runbook: docs/runbooks/alerts.md#quoratenonodetospare
      - alert: QuorateHostDown
        expr: up{job=~"quorate.*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          runbook: docs/runbooks/alerts.md#quoratehostdown
      - alert: QuorateNoCoordinator
        expr: max by (job) (quorate_coordinators_connected) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node is connected to a coordinator"
          runbook: docs/runbooks/alerts.md#quoratenocoordinator
      - alert: QuorateNoFigures
        expr: absent(quorate_build_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No metrics from any service"
          runbook: docs/runbooks/alerts.md#quoratenofigures
      - alert: QuorateNodeAway
        expr: quorate_node_connected == 0 unless quorate_node_drained == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is not connected to {{ $labels.instance }}"
          runbook: docs/runbooks/alerts.md#quoratenodeaway
      - alert: QuorateNodeBehind
        expr: max by (job, node) (quorate_node_behind) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The policy or freeze state of node {{ $labels.node }} differs from the coordinator's"
          runbook: docs/runbooks/alerts.md#quoratenodebehind
      - alert: QuorateGovernanceDisagreement
        expr: quorate_governance_disagreements > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not accepted a governance record that another node has applied"
          runbook: docs/runbooks/alerts.md#quorategovernancedisagreement
      - alert: QuorateSignatureLate
        expr: quorate_signature_wait_seconds > 300 unless quorate_frozen == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "An approved request has been unsigned for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#quoratesignaturelate
      - alert: QuorateRequestsFail
        expr: sum by (job) (increase(quorate_requests_ended_total{state="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Approved requests ended without a signature"
          runbook: docs/runbooks/alerts.md#quoraterequestsfail
      - alert: QuorateRequestsPileUp
        expr: sum by (job, instance) (quorate_requests_live) > 0.8 * max by (job, instance) (quorate_requests_live_limit)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to its limit of open requests"
          runbook: docs/runbooks/alerts.md#quoraterequestspileup
      # Every node has an equal quota of a limit, so the mean of their usage is the usage of the whole limit.
      - alert: QuorateLimitNearlySpent
        expr: quantile by (job, scope, window, counted) (0.5, quorate_limit_used_ratio) > 0.9
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.window }} limit on {{ $labels.counted }} of {{ $labels.scope }} is {{ $value | humanizePercentage }} spent"
          runbook: docs/runbooks/alerts.md#quoratelimitnearlyspent
      - alert: QuorateLimitSpent
        expr: max by (job, wallet) (quorate_wallet_blocked{reason="limit_spent"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A spent limit blocks payments from {{ $labels.wallet }}"
          runbook: docs/runbooks/alerts.md#quoratelimitspent
      - alert: QuorateFeesAboveCap
        expr: max by (job, wallet) (quorate_wallet_blocked{reason="fee_above_cap"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Network fees are above the fee cap of {{ $labels.wallet }}"
          runbook: docs/runbooks/alerts.md#quoratefeesabovecap
      - alert: QuorateWalletEmpty
        expr: max by (job, wallet, reason) (quorate_wallet_blocked{reason=~"no_funds|no_gas"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The main address of {{ $labels.wallet }} holds too little: {{ $labels.reason }}"
          runbook: docs/runbooks/alerts.md#quoratewalletempty
      - alert: QuorateReportsRefused
        expr: max by (job, wallet) (quorate_wallet_blocked{reason="reports_refused"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The coordinator refuses the reports of the relayer of {{ $labels.wallet }}"
          runbook: docs/runbooks/alerts.md#quoratereportsrefused
      - alert: QuorateGateSilent
        expr: increase(quorate_gate_answers_total{answer="none"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} received no valid answer from the risk gate"
          runbook: docs/runbooks/alerts.md#quorategatesilent
      # A watcher sends a page at least every minute. The time is 0 without books.
      - alert: QuorateBooksStale
        expr: time() - max by (job) (quorate_books_newest_page_timestamp_seconds > 0) > 300
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The newest page of the books is {{ $value | humanizeDuration }} old"
          runbook: docs/runbooks/alerts.md#quoratebooksstale
  - name: quorate-keys-and-certificates
    rules:
      - alert: QuorateRefreshOverdue
        expr: max by (job) (quorate_keys_refresh_overdue) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The refresh of {{ $value }} keys is overdue"
          runbook: docs/runbooks/alerts.md#quoraterefreshoverdue
      - alert: QuorateBackupFailing
        expr: quorate_backup_pending == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The automatic backup of {{ $labels.instance }} fails or hangs"
          runbook: docs/runbooks/alerts.md#quoratebackupfailing
      - alert: QuorateBackupMissing
        expr: time() - quorate_shares_without_backup_since_timestamp_seconds > 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has shares without a backup"
          runbook: docs/runbooks/alerts.md#quoratebackupmissing
      - alert: QuorateBackupOld
        expr: time() - quorate_backup_last_success_timestamp_seconds > 31 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          runbook: docs/runbooks/alerts.md#quoratebackupold
      # Thirty days before expiry, or in the last third of a shorter lifetime.
      - alert: QuorateCertificateEndsSoon
        expr: |-
          quorate_certificate_end_timestamp_seconds - time()
            < clamp_max((quorate_certificate_end_timestamp_seconds - quorate_certificate_start_timestamp_seconds) / 3, 30 * 86400)
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.file }} file of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#quoratecertificateendssoon
      - alert: QuorateCertificateEnds
        expr: |-
          quorate_certificate_end_timestamp_seconds - time()
            < clamp_max((quorate_certificate_end_timestamp_seconds - quorate_certificate_start_timestamp_seconds) / 10, 3 * 86400)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.file }} file of {{ $labels.instance }} is about to expire, has expired or is unreadable"
          runbook: docs/runbooks/alerts.md#quoratecertificateends
      - alert: QuorateSealAway
        expr: quorate_seal_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Seal {{ $labels.seal }} cannot unlock the store of {{ $labels.instance }}"
          runbook: docs/runbooks/alerts.md#quoratesealaway
      - alert: QuorateNoSeal
        expr: max by (job, instance) (quorate_seal_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No tested seal can unlock the store of {{ $labels.instance }}"
          runbook: docs/runbooks/alerts.md#quoratenoseal
  - name: quorate-hosts
    rules:
      - alert: QuorateClockNotBelieved
        expr: quorate_clock_believed == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has paused because it does not trust its clock"
          runbook: docs/runbooks/alerts.md#quorateclocknotbelieved
      - alert: QuorateClockOff
        expr: abs(quorate_clock_timestamp_seconds - timestamp(quorate_clock_timestamp_seconds)) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from Prometheus's by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#quorateclockoff
      - alert: QuorateNodeClockOff
        expr: abs(quorate_node_clock_offset_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of node {{ $labels.node }} differs from that of {{ $labels.instance }} by {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#quoratenodeclockoff
      # A write that hangs is not counted as a failure.
      - alert: QuorateStoreNotWritable
        expr: |-
          increase(quorate_store_write_failures_total[10m]) > 0
            or on (job, instance) min_over_time(quorate_payments_blocked{reason="store"}[1m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "Writes to the store of {{ $labels.instance }} fail or hang"
          runbook: docs/runbooks/alerts.md#quoratestorenotwritable
      - alert: QuorateDiskFull
        expr: quorate_disk_free_bytes < 2 * quorate_disk_reserve_bytes or quorate_disk_free_bytes < 256 * 2^20
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk"
          runbook: docs/runbooks/alerts.md#quoratediskfull
      # Requires six hours of data.
      - alert: QuorateDiskFilling
        expr: predict_linear(quorate_disk_free_bytes[6h], 4 * 86400) < 0 and quorate_disk_free_bytes offset 6h
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four days"
          runbook: docs/runbooks/alerts.md#quoratediskfilling
      - alert: QuorateStoreGrowing
        expr: quorate_store_size_bytes > 2 * (quorate_store_size_bytes offset 1d) and quorate_store_size_bytes > 2^30
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.instance }} has doubled in a day"
          runbook: docs/runbooks/alerts.md#quoratestoregrowing
  - name: quorate-the-log
    rules:
      - alert: QuorateLogRewritten
        expr: max by (job, party) (quorate_audit_rewritten) == 1
        labels: {severity: critical}
        annotations:
          summary: "The audit log of {{ $labels.party }} contradicts a cosigned checkpoint"
          runbook: docs/runbooks/alerts.md#quoratelogrewritten
      - alert: QuorateLogReplaced
        expr: increase(quorate_audit_new_logs_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has seen a known service start a new audit log"
          runbook: docs/runbooks/alerts.md#quoratelogreplaced
      - alert: QuorateLogNotWritable
        expr: quorate_audit_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          runbook: docs/runbooks/alerts.md#quoratelognotwritable
      - alert: QuorateLogLostEntries
        expr: increase(quorate_audit_lost_entries_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The audit log of {{ $labels.instance }} has lost entries"
          runbook: docs/runbooks/alerts.md#quorateloglostentries
      - alert: QuorateLogOff
        expr: quorate_audit_enabled == 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} is disabled"
          runbook: docs/runbooks/alerts.md#quoratelogoff
      # A log that does not grow gets no new cosignatures, so their age is not a useful signal.
      - alert: QuorateLogNotCosigned
        expr: |-
          max by (job, instance) (quorate_audit_cosigned_entries)
            < on (job, instance) (min_over_time(quorate_audit_entries[10m]) and quorate_audit_entries offset 10m)
        labels: {severity: warning}
        annotations:
          summary: "No node has cosigned what {{ $labels.instance }} recorded ten minutes ago"
          runbook: docs/runbooks/alerts.md#quoratelognotcosigned
      - alert: QuorateWitnessBehind
        expr: |-
          count by (job, node) (quorate_audit_cosigned_entries
            < on (job, instance) group_left () (min_over_time(quorate_audit_entries[10m]) and quorate_audit_entries offset 10m))
          unless on (job, node) quorate_node_connected == 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is not cosigning other services' audit logs"
          runbook: docs/runbooks/alerts.md#quoratewitnessbehind
      # The two alerts above trust the log's owner. The next three use its witnesses' metrics. The offset is needed
      # because a witness that is scraped after the owner can be ahead of it.
      - alert: QuorateLogCut
        expr: |-
          max by (job, party, log) (quorate_audit_held_entries offset 2m)
            > min by (job, party, log) (quorate_audit_own_log * on (job, instance) group_left () quorate_audit_entries)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The audit log of {{ $labels.party }} has fewer entries than a witness has cosigned"
          runbook: docs/runbooks/alerts.md#quoratelogcut
      # Fires if a witness is behind, or if there is no witness.
      - alert: QuorateLogNotShown
        expr: |-
          max by (job, party, log) (quorate_audit_own_log
            * on (job, instance) group_left () (min_over_time(quorate_audit_entries[10m]) and quorate_audit_entries offset 10m))
          unless min by (job, party, log) (quorate_audit_held_entries) >= max by (job, party, log) (quorate_audit_own_log
            * on (job, instance) group_left () min_over_time(quorate_audit_entries[10m]))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A witness has not been shown what {{ $labels.party }} recorded ten minutes ago"
          runbook: docs/runbooks/alerts.md#quoratelognotshown
      # Uses no metric from the log's owner. Requires two witnesses, because refusals or sign-ins can make one log grow
      # alone.
      - alert: QuorateLogStandsStill
        expr: |-
          count by (job, party) (
            sum by (job, instance, party) (quorate_audit_held_entries) == sum by (job, instance, party) (quorate_audit_held_entries offset 1h)
            and on (job, instance) (quorate_audit_entries - quorate_audit_entries offset 1h > 20)) >= 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.party }} has not grown for an hour, while its witnesses' logs have"
          runbook: docs/runbooks/alerts.md#quoratelogstandsstill
      # More entries are queued than were written in the last ten minutes.
      - alert: QuorateSinkBehind
        expr: |-
          quorate_audit_sink_lag_entries
            > on (job, instance) group_left () clamp_min(quorate_audit_entries - quorate_audit_entries offset 10m, 0)
        labels: {severity: warning}
        annotations:
          summary: "Sink {{ $labels.sink }} of {{ $labels.instance }} is more than ten minutes behind"
          runbook: docs/runbooks/alerts.md#quoratesinkbehind
      - alert: QuorateSinkPaused
        expr: quorate_audit_sink_paused == 1
        labels: {severity: critical}
        annotations:
          summary: "Sink {{ $labels.sink }} of {{ $labels.instance }} is paused and will not retry"
          runbook: docs/runbooks/alerts.md#quoratesinkpaused
