# Alerts for clusters with a relayer; see docs/guides/relayer.md. Scrape relayers and observers in the cluster's job.
groups:
  - name: quorate-transfers
    rules:
      - alert: QuorateRelayerNotPolling
        expr: time() - quorate_relayer_last_poll_time_seconds > 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has not reached a coordinator for five minutes"
          runbook: docs/runbooks/transfer-stuck.md#alerts
      - alert: QuorateRpcQuorumLost
        expr: sum by (job, instance, chain) (quorate_relayer_rpc_up) < on (job, instance, chain) quorate_relayer_rpc_quorum
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has too few RPC endpoints for {{ $labels.chain }}"
          runbook: docs/runbooks/transfer-stuck.md#alerts
      - alert: QuorateRpcEndpointDown
        expr: quorate_relayer_rpc_up == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RPC endpoint {{ $labels.endpoint }} of {{ $labels.instance }} keeps failing"
          runbook: docs/runbooks/transfer-stuck.md#alerts
      - alert: QuorateTransferBlocked
        expr: quorate_relayer_blocked_transfers > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Transfers from {{ $labels.wallet }} are blocked: {{ $labels.problem }}"
          runbook: docs/runbooks/transfer-stuck.md#alerts
      # The coordinator measures this, so it needs no relayer. An hour without a Bitcoin block is common.
      - alert: QuorateWalletStalled
        expr: |-
          max by (job, wallet) (
            quorate_wallet_stall_seconds{chain!~"bitcoin:.*"} > 300 or quorate_wallet_stall_seconds > 7200)
        labels: {severity: warning}
        annotations:
          summary: "The oldest approved transfer of {{ $labels.wallet }} is not being mined"
          runbook: docs/runbooks/transfer-stuck.md#alerts
      - alert: QuorateTransferStuck
        expr: max by (job, state) (quorate_transfer_oldest_seconds{state=~"approved|signed|sent|included"}) > 7200
        labels: {severity: warning}
        annotations:
          summary: "A transfer is still {{ $labels.state }} after two hours"
          runbook: docs/runbooks/transfer-stuck.md#alerts
      - alert: QuorateTransferUnknown
        expr: max by (job) (quorate_transfers_open{state="unknown"}) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The outcome of a transfer is unknown; do not pay it again under a new idempotency key"
          runbook: docs/runbooks/transfer-stuck.md#alerts
