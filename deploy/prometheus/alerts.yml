# Alerts for Quorate. One Prometheus job for each cluster, whose name begins with "quorate"; see docs/guides/monitoring.md.
# severity: critical wakes somebody, warning waits for the morning.
groups:
  - name: quorate-attack-or-fault
    rules:
      # Refusals for want of time, room or fresh nonces happen in a healthy cluster and are left out.
      - alert: QuorateNodeRefused
        expr: sum by (job, instance, result) (increase(quorate_sign_calls_total{result=~"denied|unapproved|conflict|malformed|replayed|security_abort"}[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refused ({{ $labels.result }}) what a coordinator had allowed"
          runbook: docs/runbooks/alerts.md#quoratenoderefused
      - alert: QuorateNodeKeepsRefusing
        expr: sum by (job, instance, result) (increase(quorate_sign_calls_total{result=~"not_yet|limit|unavailable|internal"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps answering {{ $labels.result }}"
          runbook: docs/runbooks/alerts.md#quoratenodekeepsrefusing
      - alert: QuorateNodeConvicted
        expr: max by (job, node) (quorate_node_convicted) == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} was caught breaking the protocol"
          runbook: docs/runbooks/alerts.md#quoratenodeconvicted
      - alert: QuorateShareRetained
        expr: quorate_shares_retained > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} keeps a share that the active sharing does not descend from"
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
          summary: "Node {{ $labels.node }} signs nothing with node {{ $labels.peer }}"
          runbook: docs/runbooks/alerts.md#quoratepairdisputed
      - alert: QuorateSignersStopped
        expr: max by (job) (quorate_signer_sets_stopped) > 0
        labels: {severity: critical}
        annotations:
          summary: "The signatures of a set of nodes do not verify"
          runbook: docs/runbooks/alerts.md#quoratesignersstopped
      - alert: QuorateFrozen
        expr: max by (job) (quorate_frozen) == 1
        labels: {severity: critical}
        annotations:
          summary: "Signing is stopped by a freeze"
          runbook: docs/runbooks/alerts.md#quoratefrozen
      - alert: QuoratePolicyWaits
        expr: max by (job) (quorate_policy_pending_version) > 0
        labels: {severity: warning}
        annotations:
          summary: "Policy version {{ $value }} waits for its time"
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
          summary: "A guardian or a person has restricted the policy"
          runbook: docs/runbooks/alerts.md#quoraterestricted
  - name: quorate-signing
    rules:
      # With several coordinators the one that reaches the most nodes counts.
      - alert: QuorateCannotSign
        expr: max by (job) (quorate_spare_nodes) < 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Too few nodes can sign with some key"
          runbook: docs/runbooks/alerts.md#quoratecannotsign
      # The other reasons have alerts of their own.
      - alert: QuoratePaymentsBlocked
        expr: quorate_payments_blocked{reason=~"no_policy|no_wallet|no_quorum|request_limit"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can get no payment signed: {{ $labels.reason }}"
          runbook: docs/runbooks/alerts.md#quoratepaymentsblocked
      - alert: QuorateNoNodeToSpare
        expr: max by (job) (quorate_spare_nodes) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "One more failure stops signing"
          runbook: docs/runbooks/alerts.md#quoratenonodetospare
      - alert: QuorateHostDown
        expr: up{job=~"quorate.*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/runbooks/alerts.md#quoratehostdown
      - alert: QuorateNoCoordinator
        expr: max by (job) (quorate_coordinators_connected) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node reaches a coordinator"
          runbook: docs/runbooks/alerts.md#quoratenocoordinator
      - alert: QuorateNoFigures
        expr: absent(quorate_build_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No service gives any figures"
          runbook: docs/runbooks/alerts.md#quoratenofigures
      - alert: QuorateNodeAway
        expr: quorate_node_connected == 0 unless quorate_node_drained == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} has no link to {{ $labels.instance }}"
          runbook: docs/runbooks/alerts.md#quoratenodeaway
      - alert: QuorateNodeBehind
        expr: max by (job, node) (quorate_node_behind) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} follows another policy or freeze than the coordinator"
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
          summary: "An allowed request has had no signature for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#quoratesignaturelate
      - alert: QuorateRequestsFail
        expr: sum by (job) (increase(quorate_requests_ended_total{state="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Requests ended without a signature after they were allowed"
          runbook: docs/runbooks/alerts.md#quoraterequestsfail
      - alert: QuorateRequestsPileUp
        expr: sum by (job, instance) (quorate_requests_live) > 0.8 * max by (job, instance) (quorate_requests_live_limit)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon take no more requests"
          runbook: docs/runbooks/alerts.md#quoraterequestspileup
      # Every node keeps an equal part of a limit, so their mean is the whole.
      - alert: QuorateLimitNearlySpent
        expr: avg by (job, scope, window, counted) (quorate_limit_used_ratio) > 0.9
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.window }} limit on {{ $labels.counted }} of {{ $labels.scope }} is {{ $value | humanizePercentage }} spent"
          runbook: docs/runbooks/alerts.md#quoratelimitnearlyspent
      - alert: QuorateGateSilent
        expr: increase(quorate_gate_answers_total{answer="none"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The risk gate gave {{ $labels.instance }} no valid answer"
          runbook: docs/runbooks/alerts.md#quorategatesilent
  - name: quorate-keys-and-certificates
    rules:
      - alert: QuorateRefreshOverdue
        expr: max by (job) (quorate_keys_refresh_overdue) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The refresh of {{ $value }} keys is overdue"
          runbook: docs/runbooks/alerts.md#quoraterefreshoverdue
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
      # Thirty days before the end, or in the last third of a shorter life.
      - alert: QuorateCertificateEndsSoon
        expr: |-
          quorate_certificate_end_timestamp_seconds - time()
            < clamp_max((quorate_certificate_end_timestamp_seconds - quorate_certificate_start_timestamp_seconds) / 3, 30 * 86400)
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.file }} file of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          runbook: docs/runbooks/alerts.md#quoratecertificateendssoon
      - alert: QuorateCertificateEnds
        expr: |-
          quorate_certificate_end_timestamp_seconds - time()
            < clamp_max((quorate_certificate_end_timestamp_seconds - quorate_certificate_start_timestamp_seconds) / 10, 3 * 86400)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.file }} file of {{ $labels.instance }} is about to end, has ended or cannot be read"
          runbook: docs/runbooks/alerts.md#quoratecertificateends
      - alert: QuorateSealAway
        expr: quorate_seal_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Seal {{ $labels.seal }} does not open the store of {{ $labels.instance }}"
          runbook: docs/runbooks/alerts.md#quoratesealaway
      - alert: QuorateNoSeal
        expr: max by (job, instance) (quorate_seal_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No seal that {{ $labels.instance }} has tried opens its store"
          runbook: docs/runbooks/alerts.md#quoratenoseal
  - name: quorate-hosts
    rules:
      - alert: QuorateClockNotBelieved
        expr: quorate_clock_believed == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} waits because its clock has jumped"
          runbook: docs/runbooks/alerts.md#quorateclocknotbelieved
      - alert: QuorateClockOff
        expr: abs(quorate_clock_timestamp_seconds - timestamp(quorate_clock_timestamp_seconds)) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} from that of Prometheus"
          runbook: docs/runbooks/alerts.md#quorateclockoff
      - alert: QuorateNodeClockOff
        expr: abs(quorate_node_clock_offset_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of node {{ $labels.node }} is {{ $value | humanizeDuration }} from that of {{ $labels.instance }}"
          runbook: docs/runbooks/alerts.md#quoratenodeclockoff
      # A write that hangs is not counted as a failure.
      - alert: QuorateStoreNotWritable
        expr: |-
          increase(quorate_store_write_failures_total[10m]) > 0
            or on (job, instance) min_over_time(quorate_payments_blocked{reason="store"}[1m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "The store of {{ $labels.instance }} does not complete writes"
          runbook: docs/runbooks/alerts.md#quoratestorenotwritable
      - alert: QuorateDiskFull
        expr: quorate_disk_free_bytes < 2 * quorate_disk_reserve_bytes or quorate_disk_free_bytes < 256 * 2^20
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk"
          runbook: docs/runbooks/alerts.md#quoratediskfull
      # Not before there are six hours to go by.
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
          summary: "The log of {{ $labels.party }} has contradicted what was cosigned"
          runbook: docs/runbooks/alerts.md#quoratelogrewritten
      - alert: QuorateLogReplaced
        expr: increase(quorate_audit_new_logs_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has seen a known party come with a new log"
          runbook: docs/runbooks/alerts.md#quoratelogreplaced
      - alert: QuorateLogNotWritable
        expr: quorate_audit_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its log"
          runbook: docs/runbooks/alerts.md#quoratelognotwritable
      - alert: QuorateLogLostEntries
        expr: increase(quorate_audit_lost_entries_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.instance }} lacks entries"
          runbook: docs/runbooks/alerts.md#quorateloglostentries
      - alert: QuorateLogOff
        expr: quorate_audit_enabled == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps no log"
          runbook: docs/runbooks/alerts.md#quoratelogoff
      # A log that does not grow gets no new cosignatures, so their age says nothing.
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
          summary: "Node {{ $labels.node }} does not cosign the logs of others"
          runbook: docs/runbooks/alerts.md#quoratewitnessbehind
      # The two above believe the keeper of a log. These three ask its witnesses.
      # The offset: a witness that is scraped after the keeper is ahead of it.
      - alert: QuorateLogCut
        expr: |-
          max by (job, party, log) (quorate_audit_held_entries offset 2m)
            > min by (job, party, log) (quorate_audit_own_log * on (job, instance) group_left () quorate_audit_entries)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The log of {{ $labels.party }} has fewer entries than a witness has cosigned"
          runbook: docs/runbooks/alerts.md#quoratelogcut
      # A witness that is behind, or no witness at all.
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
      # Needs no figure of the keeper. Two witnesses, because one log can grow alone, by refusals or sign-ins.
      - alert: QuorateLogStandsStill
        expr: |-
          count by (job, party) (
            sum by (job, instance, party) (quorate_audit_held_entries) == sum by (job, instance, party) (quorate_audit_held_entries offset 1h)
            and on (job, instance) (quorate_audit_entries - quorate_audit_entries offset 1h > 20)) >= 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.party }} has not grown for an hour while those of its witnesses have"
          runbook: docs/runbooks/alerts.md#quoratelogstandsstill
      # More entries wait than were written in the last ten minutes.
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
          summary: "Sink {{ $labels.sink }} of {{ $labels.instance }} has given up"
          runbook: docs/runbooks/alerts.md#quoratesinkpaused
