# Alerts for clusters with a watcher; see docs/guides/watcher.md. Scrape watchers in the cluster's job.
groups:
  - name: quorate-watcher
    rules:
      - alert: QuorateUnsignedOutflow
        expr: quorate_watcher_unsigned_outflows > 0
        labels: {severity: critical}
        annotations:
          summary: "Funds left a wallet on {{ $labels.chain }} without the cluster's signature"
          runbook: docs/runbooks/unsigned-outflow.md
      - alert: QuorateUnverifiedOutflow
        expr: quorate_watcher_unverified_outflows > 0
        labels: {severity: critical}
        annotations:
          summary: "An outflow on {{ $labels.chain }} could not be checked against the nodes' logs"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateWatcherFreezePending
        expr: quorate_watcher_freeze_pending == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot deliver its freeze"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateWalletDelegated
        expr: quorate_watcher_delegated_wallets > 0
        labels: {severity: critical}
        annotations:
          summary: "A wallet's main address runs delegated code"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateWrongDecimals
        expr: quorate_watcher_wrong_decimals_tokens > 0
        labels: {severity: critical}
        annotations:
          summary: "A token on {{ $labels.chain }} has other decimals than the policy says, so its amounts and limits are wrong"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      # Every watcher exports this metric, so it identifies a watcher's target.
      - alert: QuorateWatcherDown
        expr: up == 0 and on (job, instance) count_over_time(quorate_watcher_freeze_pending[7d])
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Watcher {{ $labels.instance }} is unreachable"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      # An hour without a Bitcoin block is common.
      - alert: QuorateWatcherStalled
        expr: |-
          time() - quorate_watcher_caught_up_time_seconds{chain!~"bitcoin:.*"} > 600
            or time() - quorate_watcher_caught_up_time_seconds > 7200
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not reading new blocks of {{ $labels.chain }} from {{ $labels.endpoint }}"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateWatcherChainStalled
        expr: |-
          sum by (job, instance, chain) (
            time() - quorate_watcher_caught_up_time_seconds{chain!~"bitcoin:.*"} <= bool 600
            or time() - quorate_watcher_caught_up_time_seconds <= bool 7200)
          < on (job, instance, chain) quorate_relayer_rpc_quorum
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reads new blocks of {{ $labels.chain }} from too few endpoints"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      # The height is 0 until the first block after a start.
      - alert: QuorateWatcherEndpointBehind
        expr: |-
          (quorate_watcher_block_height > 0)
            < on (job, instance, chain) group_left () max by (job, instance, chain) (quorate_watcher_block_height offset 10m)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.endpoint }} is more than ten minutes behind another endpoint of {{ $labels.chain }}"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateWatcherEndpointsDisagree
        expr: time() - (quorate_watcher_disagreement_time_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "The endpoints of {{ $labels.chain }} disagree about a block"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateUnreadableTransaction
        expr: time() - (quorate_watcher_unreadable_time_seconds > 0) < 3600
        labels: {severity: critical}
        annotations:
          summary: "The watcher could not read a transaction on {{ $labels.chain }}, which may hide an outflow"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      # Bitcoin's six confirmations can take hours. The time is 0 until the first final block.
      - alert: QuorateWatcherBooksBehind
        expr: |-
          time() - (quorate_watcher_booked_time_seconds{chain!~"bitcoin:.*"} > 0) > 7200
            or time() - (quorate_watcher_booked_time_seconds > 0) > 21600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The books of {{ $labels.chain }} get no new final block"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      # The time is 0 until the first complete pass, and absent if the rotation is off. Bitcoin is scanned twice a day.
      - alert: QuorateBooksNotReconciled
        expr: |-
          (time() - quorate_watcher_reconciled_time_seconds{chain!~"bitcoin:.*"} > 21600
            or time() - quorate_watcher_reconciled_time_seconds > 129600
            or quorate_watcher_reconciled_time_seconds == 0)
          unless quorate_watcher_addresses == 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "The books of {{ $labels.chain }} are not being reconciled, so deposits may lack rows"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      - alert: QuorateWalletsUnwatched
        expr: quorate_watcher_unwatched_wallets > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not watch every wallet"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
      # QuorateSinkBehind needs the size of the log, which a watcher does not export.
      - alert: QuorateWatcherSinkFailing
        expr: |-
          increase(quorate_audit_sink_failures_total[10m]) > 0 and quorate_audit_sink_lag_entries > 0
            and on (job, instance) quorate_watcher_freeze_pending
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Sink {{ $labels.sink }} of {{ $labels.instance }} keeps failing"
          runbook: docs/runbooks/unsigned-outflow.md#alerts
