# promtool test rules deploy/prometheus/watcher-alerts.test.yml
# Each test starts with healthy series, which then cross the threshold: the alert is silent, then fires.
rule_files: [watcher-alerts.yml]
evaluation_interval: 5m
tests:
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_unsigned_outflows{job="quorate",instance="w",chain="ethereum:1"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateUnsignedOutflow"})', exp_samples: []}
      - {eval_time: 30m, expr: 'count(ALERTS{alertname="QuorateUnsignedOutflow",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_unverified_outflows{job="quorate",instance="w",chain="ethereum:1"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateUnverifiedOutflow"})', exp_samples: []}
      - {eval_time: 30m, expr: 'count(ALERTS{alertname="QuorateUnverifiedOutflow",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_freeze_pending{job="quorate",instance="w"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWatcherFreezePending"})', exp_samples: []}
      - {eval_time: 35m, expr: 'count(ALERTS{alertname="QuorateWatcherFreezePending",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_delegated_wallets{job="quorate",instance="w"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWalletDelegated"})', exp_samples: []}
      - {eval_time: 30m, expr: 'count(ALERTS{alertname="QuorateWalletDelegated",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_wrong_decimals_tokens{job="quorate",instance="w",chain="ethereum:1"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWrongDecimals"})', exp_samples: []}
      - {eval_time: 30m, expr: 'count(ALERTS{alertname="QuorateWrongDecimals",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate",instance="w"}', values: 1+0x29 0+0x30}
      - {series: 'quorate_watcher_freeze_pending{job="quorate",instance="w"}', values: 0+0x29 stale}
      - {series: 'up{job="quorate",instance="node-1"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWatcherDown"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWatcherDown",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_caught_up_time_seconds{job="quorate",instance="w",chain="ethereum:1",endpoint="a"}', values: 0+60x30 1800+0x30}
    promql_expr_test:
      - {eval_time: 39m, expr: 'count(ALERTS{alertname="QuorateWatcherStalled"})', exp_samples: []}
      - {eval_time: 45m, expr: 'count(ALERTS{alertname="QuorateWatcherStalled",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_caught_up_time_seconds{job="quorate",instance="w",chain="bitcoin:mainnet",endpoint="a"}', values: 0+0x130}
    promql_expr_test:
      - {eval_time: 119m, expr: 'count(ALERTS{alertname="QuorateWatcherStalled"})', exp_samples: []}
      - {eval_time: 125m, expr: 'count(ALERTS{alertname="QuorateWatcherStalled",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_relayer_rpc_quorum{job="quorate",instance="w",chain="ethereum:1"}', values: 2+0x60}
      - {series: 'quorate_watcher_caught_up_time_seconds{job="quorate",instance="w",chain="ethereum:1",endpoint="a"}', values: 0+60x60}
      - {series: 'quorate_watcher_caught_up_time_seconds{job="quorate",instance="w",chain="ethereum:1",endpoint="b"}', values: 0+60x30 1800+0x30}
      - {series: 'quorate_watcher_caught_up_time_seconds{job="quorate",instance="w",chain="ethereum:1",endpoint="c"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 39m, expr: 'count(ALERTS{alertname="QuorateWatcherChainStalled"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWatcherChainStalled",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_relayer_rpc_quorum{job="quorate",instance="w",chain="bitcoin:mainnet"}', values: 1+0x140}
      - {series: 'quorate_watcher_caught_up_time_seconds{job="quorate",instance="w",chain="bitcoin:mainnet",endpoint="a"}', values: 0+0x140}
    promql_expr_test:
      - {eval_time: 119m, expr: 'count(ALERTS{alertname="QuorateWatcherChainStalled"})', exp_samples: []}
      - {eval_time: 135m, expr: 'count(ALERTS{alertname="QuorateWatcherChainStalled",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_block_height{job="quorate",instance="w",chain="ethereum:1",endpoint="a"}', values: 100+5x60}
      - {series: 'quorate_watcher_block_height{job="quorate",instance="w",chain="ethereum:1",endpoint="b"}', values: 99+5x30 250+1x30}
      - {series: 'quorate_watcher_block_height{job="quorate",instance="w",chain="ethereum:1",endpoint="c"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWatcherEndpointBehind"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWatcherEndpointBehind",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_disagreement_time_seconds{job="quorate",instance="w",chain="ethereum:1"}', values: 0+0x29 1800+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWatcherEndpointsDisagree"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWatcherEndpointsDisagree",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_unreadable_time_seconds{job="quorate",instance="w",chain="ethereum:1"}', values: 0+0x29 1800+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateUnreadableTransaction"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateUnreadableTransaction",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_unwatched_wallets{job="quorate",instance="w"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWalletsUnwatched"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWalletsUnwatched",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_sink_failures_total{job="quorate",instance="w",sink="s"}', values: 0+0x29 1+1x30}
      - {series: 'quorate_audit_sink_lag_entries{job="quorate",instance="w",sink="s"}', values: 0+0x29 1+0x30}
      - {series: 'quorate_watcher_freeze_pending{job="quorate",instance="w"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWatcherSinkFailing"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWatcherSinkFailing",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_watcher_booked_time_seconds{job="quorate",instance="w",chain="ethereum:1"}', values: 60+0x400}
      - {series: 'quorate_watcher_booked_time_seconds{job="quorate",instance="w",chain="bitcoin:mainnet"}', values: 60+0x400}
      - {series: 'quorate_watcher_booked_time_seconds{job="quorate",instance="w",chain="tron:mainnet"}', values: 0+0x400}
    promql_expr_test:
      - {eval_time: 120m, expr: 'count(ALERTS{alertname="QuorateWatcherBooksBehind"})', exp_samples: []}
      - {eval_time: 130m, expr: 'count(ALERTS{alertname="QuorateWatcherBooksBehind",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 370m, expr: 'count(ALERTS{alertname="QuorateWatcherBooksBehind",alertstate="firing"})', exp_samples: [{value: 2}]}
  - interval: 5m
    input_series:
      - {series: 'quorate_watcher_reconciled_time_seconds{job="quorate",instance="w",chain="ethereum:1"}', values: 0+0x480}
      - {series: 'quorate_watcher_reconciled_time_seconds{job="quorate",instance="w",chain="ethereum:10"}', values: 60+0x480}
      - {series: 'quorate_watcher_reconciled_time_seconds{job="quorate",instance="w",chain="bitcoin:mainnet"}', values: 60+0x480}
      - {series: 'quorate_watcher_reconciled_time_seconds{job="quorate",instance="w",chain="ethereum:8453"}', values: 0+0x12 300+300x468}
      - {series: 'quorate_watcher_reconciled_time_seconds{job="quorate",instance="w",chain="tron:mainnet"}', values: 0+0x480}
      - {series: 'quorate_watcher_addresses{job="quorate",instance="w",chain="tron:mainnet"}', values: 0+0x480}
    promql_expr_test:
      - {eval_time: 2h, expr: 'count(ALERTS{alertname="QuorateBooksNotReconciled",alertstate="firing"})', exp_samples: []}
      - {eval_time: 4h, expr: 'count(ALERTS{alertname="QuorateBooksNotReconciled",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 10h, expr: 'count(ALERTS{alertname="QuorateBooksNotReconciled",alertstate="firing"})', exp_samples: [{value: 2}]}
      - {eval_time: 38h, expr: 'count(ALERTS{alertname="QuorateBooksNotReconciled",alertstate="firing"})', exp_samples: [{value: 2}]}
      - {eval_time: 40h, expr: 'count(ALERTS{alertname="QuorateBooksNotReconciled",alertstate="firing"})', exp_samples: [{value: 3}]}
