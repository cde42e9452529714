# promtool test rules deploy/prometheus/relayer-alerts.test.yml
# Each test starts with healthy series, which then cross the threshold: the alert is silent, then fires.
rule_files: [relayer-alerts.yml]
evaluation_interval: 5m
tests:
  - interval: 1m
    input_series:
      - {series: 'quorate_relayer_last_poll_time_seconds{job="quorate",instance="r"}', values: 0+60x30 1800+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRelayerNotPolling"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRelayerNotPolling",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_relayer_rpc_quorum{job="quorate",instance="r",chain="ethereum:1"}', values: 2+0x60}
      - {series: 'quorate_relayer_rpc_up{job="quorate",instance="r",chain="ethereum:1",endpoint="a"}', values: 1+0x60}
      - {series: 'quorate_relayer_rpc_up{job="quorate",instance="r",chain="ethereum:1",endpoint="b"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRpcQuorumLost"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRpcQuorumLost",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_relayer_rpc_up{job="quorate",instance="r",chain="ethereum:1",endpoint="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRpcEndpointDown"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRpcEndpointDown",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_relayer_blocked_transfers{job="quorate",instance="r",wallet="hot",problem="no_gas"}', values: _x30 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateTransferBlocked"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateTransferBlocked",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_transfer_oldest_seconds{job="quorate",instance="a",state="sent"}', values: 5400+60x60}
      - {series: 'quorate_transfer_oldest_seconds{job="quorate",instance="a",state="waiting"}', values: 90000+60x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateTransferStuck"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateTransferStuck",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_transfers_open{job="quorate",instance="a",state="unknown"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateTransferUnknown"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateTransferUnknown",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_wallet_stall_seconds{job="quorate",instance="a",wallet="hot",chain="ethereum:1"}', values: 0+60x130}
      - {series: 'quorate_wallet_stall_seconds{job="quorate",instance="b",wallet="hot",chain="ethereum:1"}', values: 0+60x130}
      - {series: 'quorate_wallet_stall_seconds{job="quorate",instance="a",wallet="busy",chain="ethereum:1"}', values: 20+0x130}
      - {series: 'quorate_wallet_stall_seconds{job="quorate",instance="a",wallet="coins",chain="bitcoin:mainnet"}', values: 0+60x130}
    promql_expr_test:
      - {eval_time: 5m, expr: 'count(ALERTS{alertname="QuorateWalletStalled",alertstate="firing"})', exp_samples: []}
      - {eval_time: 10m, expr: 'count(ALERTS{alertname="QuorateWalletStalled",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 120m, expr: 'count(ALERTS{alertname="QuorateWalletStalled",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 130m, expr: 'count(ALERTS{alertname="QuorateWalletStalled",alertstate="firing"})', exp_samples: [{value: 2}]}
