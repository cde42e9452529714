# promtool test rules deploy/prometheus/alerts.test.yml
# Each test starts with healthy series, mostly just inside the threshold, which then cross it: the alert is silent, then fires.
rule_files: [alerts.yml]
evaluation_interval: 5m
tests:
  - interval: 1m
    input_series:
      - {series: 'quorate_sign_calls_total{job="quorate",instance="a",result="denied"}', values: 0+0x54 1+0x5}
      - {series: 'quorate_sign_calls_total{job="quorate",instance="a",result="limit"}', values: 0+1x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeRefused"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeRefused",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_sign_calls_total{job="quorate",instance="a",result="limit"}', values: 0 1+0x28 2+1x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeKeepsRefusing"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeKeepsRefusing",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_node_convicted{job="quorate",instance="a",node="2"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeConvicted"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeConvicted",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_shares_retained{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateShareRetained"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateShareRetained",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_reshare_certificates_refused_total{job="quorate",instance="a",reason="unproven"}', values: 0+0x54 1+0x5}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateKeyFork"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateKeyFork",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_key_shares{job="quorate",instance="a",state="conflict"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateKeyFork"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateKeyFork",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_pair_disputed{job="quorate",instance="a",node="1",peer="2"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuoratePairDisputed"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuoratePairDisputed",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_signer_sets_stopped{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateSignersStopped"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateSignersStopped",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_frozen{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateFrozen"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateFrozen",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_policy_pending_version{job="quorate",instance="a"}', values: 0+0x29 2+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuoratePolicyWaits"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuoratePolicyWaits",alertstate="firing",severity="critical"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_credentials_suspended{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateCredentialSuspended"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateCredentialSuspended",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_restrictions{job="quorate",instance="a"}', values: 2+0x54 3+0x5}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRestricted"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRestricted",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_spare_nodes{job="quorate",instance="a"}', values: 0+0x29 -1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateCannotSign"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateCannotSign",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="hot",reason="limit_spent"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="b",wallet="hot",reason="limit_spent"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="cold",reason="no_gas"}', values: 1+0x70}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLimitSpent"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLimitSpent",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 70m, expr: 'count(ALERTS{alertname="QuorateLimitSpent"})', exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="hot",reason="fee_above_cap"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="b",wallet="hot",reason="fee_above_cap"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="cold",reason="limit_spent"}', values: 1+0x70}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateFeesAboveCap"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateFeesAboveCap",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 70m, expr: 'count(ALERTS{alertname="QuorateFeesAboveCap"})', exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="hot",reason="no_funds"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="hot",reason="no_gas"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="b",wallet="hot",reason="no_funds"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="cold",reason="limit_spent"}', values: 1+0x70}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWalletEmpty"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWalletEmpty",alertstate="firing"})', exp_samples: [{value: 2}]}
      - {eval_time: 70m, expr: 'count(ALERTS{alertname="QuorateWalletEmpty"})', exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="hot",reason="reports_refused"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="b",wallet="hot",reason="reports_refused"}', values: 0+0x29 1+0x30 0+0x9}
      - {series: 'quorate_wallet_blocked{job="quorate",instance="a",wallet="cold",reason="limit_spent"}', values: 1+0x70}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateReportsRefused"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateReportsRefused",alertstate="firing"})', exp_samples: [{value: 1}]}
      - {eval_time: 70m, expr: 'count(ALERTS{alertname="QuorateReportsRefused"})', exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'quorate_spare_nodes{job="quorate",instance="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNoNodeToSpare"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNoNodeToSpare",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate",instance="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateHostDown"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateHostDown",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_coordinators_connected{job="quorate",instance="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNoCoordinator"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNoCoordinator",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_build_info{job="quorate",instance="a"}', values: 1+0x29 stale}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNoFigures"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNoFigures",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_node_connected{job="quorate",instance="a",node="3"}', values: 1+0x29 0+0x30}
      - {series: 'quorate_node_drained{job="quorate",instance="a",node="3"}', values: 0+0x60}
      - {series: 'quorate_node_connected{job="quorate",instance="a",node="1"}', values: 0+0x60}
      - {series: 'quorate_node_drained{job="quorate",instance="a",node="1"}', values: 1+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeAway"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeAway",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_node_behind{job="quorate",instance="a",node="3"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeBehind"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeBehind",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_governance_disagreements{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateGovernanceDisagreement"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateGovernanceDisagreement",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_signature_wait_seconds{job="quorate",instance="a"}', values: 290+0x29 310+0x30}
      - {series: 'quorate_frozen{job="quorate",instance="a"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateSignatureLate"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateSignatureLate",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_requests_ended_total{job="quorate",instance="a",state="failed"}', values: 0+0x54 1+0x5}
      - {series: 'quorate_requests_ended_total{job="quorate",instance="a",state="denied"}', values: 0+1x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRequestsFail"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRequestsFail",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_requests_live{job="quorate",instance="a",state="announced"}', values: 790+0x29 810+0x30}
      - {series: 'quorate_requests_live_limit{job="quorate",instance="a"}', values: 1000+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRequestsPileUp"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRequestsPileUp",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_limit_used_ratio{job="quorate",instance="b",scope="wallet/hot/native",window="1d",counted="amounts"}', values: 1+0x60}
      - {series: 'quorate_limit_used_ratio{job="quorate",instance="a",scope="wallet/hot/native",window="1d",counted="amounts"}', values: 0.79+0x29 0.82+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLimitNearlySpent"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLimitNearlySpent",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_gate_answers_total{job="quorate",instance="a",answer="none"}', values: 0+0x54 1+0x5}
      - {series: 'quorate_gate_answers_total{job="quorate",instance="a",answer="go"}', values: 0+1x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateGateSilent"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateGateSilent",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_books_newest_page_timestamp_seconds{job="quorate",instance="a"}', values: -290+60x29 1450+0x30}
      - {series: 'quorate_books_newest_page_timestamp_seconds{job="without-books",instance="b"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateBooksStale"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateBooksStale",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_keys_refresh_overdue{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateRefreshOverdue"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateRefreshOverdue",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_backup_pending{job="quorate",instance="a"}', values: 1+0x4 0+0x24 1+0x30}
    promql_expr_test:
      - {eval_time: 4m, expr: 'count(ALERTS{alertname="QuorateBackupFailing",alertstate="firing"})', exp_samples: []}
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateBackupFailing"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateBackupFailing",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_shares_without_backup_since_timestamp_seconds{job="quorate",instance="a"}', values: -1200+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateBackupMissing"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateBackupMissing",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_backup_last_success_timestamp_seconds{job="quorate",instance="a"}', values: -2676000+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateBackupOld"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateBackupOld",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_certificate_end_timestamp_seconds{job="quorate",instance="a",file="cert"}', values: 2594400+0x60}
      - {series: 'quorate_certificate_start_timestamp_seconds{job="quorate",instance="a",file="cert"}', values: -25920000+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateCertificateEndsSoon"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateCertificateEndsSoon",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_certificate_end_timestamp_seconds{job="quorate",instance="a",file="cert"}', values: 261600+0x60}
      - {series: 'quorate_certificate_start_timestamp_seconds{job="quorate",instance="a",file="cert"}', values: -25920000+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateCertificateEnds"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateCertificateEnds",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_seal_up{job="quorate",instance="a",seal="hsm",kind="pkcs11"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateSealAway"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateSealAway",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_seal_up{job="quorate",instance="a",seal="hsm",kind="pkcs11"}', values: 1+0x29 0+0x30}
      - {series: 'quorate_seal_up{job="quorate",instance="a",seal="bao",kind="transit"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNoSeal"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNoSeal",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_clock_believed{job="quorate",instance="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateClockNotBelieved"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateClockNotBelieved",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_clock_timestamp_seconds{job="quorate",instance="a"}', values: 29+60x29 1769+60x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateClockOff"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateClockOff",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_node_clock_offset_seconds{job="quorate",instance="a",node="2"}', values: 29+0x29 -31+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeClockOff"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeClockOff",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_payments_blocked{job="quorate",instance="a",reason="no_quorum"}', values: 0+0x29 1+0x30}
      - {series: 'quorate_payments_blocked{job="quorate",instance="a",reason="frozen"}', values: 1+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuoratePaymentsBlocked"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuoratePaymentsBlocked",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_payments_blocked{job="quorate",instance="a",reason="store"}', values: 0+0x29 1+0x30}
      - {series: 'quorate_payments_blocked{job="quorate",instance="a",reason="frozen"}', values: 1+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateStoreNotWritable"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateStoreNotWritable",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_store_write_failures_total{job="quorate",instance="a"}', values: 0+0x54 1+0x5}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateStoreNotWritable"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateStoreNotWritable",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_disk_free_bytes{job="quorate",instance="a"}', values: 2100000000+0x29 1900000000+0x30}
      - {series: 'quorate_disk_reserve_bytes{job="quorate",instance="a"}', values: 1000000000+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateDiskFull"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateDiskFull",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 5m
    input_series:
      - {series: 'quorate_disk_free_bytes{job="quorate",instance="a"}', values: 9000000000-100000x359 8000000000-10000000x120}
    promql_expr_test:
      - {eval_time: 1740m, expr: 'count(ALERTS{alertname="QuorateDiskFilling"})', exp_samples: []}
      - {eval_time: 2400m, expr: 'count(ALERTS{alertname="QuorateDiskFilling",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 5m
    input_series:
      - {series: 'quorate_store_size_bytes{job="quorate",instance="a"}', values: 2000000000+0x359 4100000000+0x120}
    promql_expr_test:
      - {eval_time: 1740m, expr: 'count(ALERTS{alertname="QuorateStoreGrowing"})', exp_samples: []}
      - {eval_time: 2400m, expr: 'count(ALERTS{alertname="QuorateStoreGrowing",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_node_reverted{job="quorate",instance="a"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateNodeReverted"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateNodeReverted",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_rewritten{job="quorate",instance="a",party="node-2"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogRewritten"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogRewritten",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_new_logs_total{job="quorate",instance="a"}', values: 0+0x54 1+0x5}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogReplaced"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogReplaced",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_writable{job="quorate",instance="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogNotWritable"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogNotWritable",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_lost_entries_total{job="quorate",instance="a"}', values: 0+0x54 1+0x5}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogLostEntries"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogLostEntries",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_enabled{job="quorate",instance="a"}', values: 1+0x29 0+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogOff"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogOff",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_entries{job="quorate",instance="a"}', values: 100+10x60}
      - {series: 'quorate_audit_cosigned_entries{job="quorate",instance="a",node="2"}', values: 95+10x29 385+0x30}
      - {series: 'quorate_audit_cosigned_entries{job="quorate",instance="a",node="3"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogNotCosigned"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogNotCosigned",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_entries{job="quorate",instance="a"}', values: 100+10x60}
      - {series: 'quorate_audit_cosigned_entries{job="quorate",instance="a",node="2"}', values: 95+10x29 385+0x30}
      - {series: 'quorate_audit_cosigned_entries{job="quorate",instance="a",node="3"}', values: 0+0x60}
      - {series: 'quorate_node_connected{job="quorate",instance="a",node="3"}', values: 0+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateWitnessBehind"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateWitnessBehind",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_entries{job="quorate",instance="a"}', values: 100+10x60}
      - {series: 'quorate_audit_sink_lag_entries{job="quorate",instance="a",sink="siem"}', values: 90+0x29 100+10x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateSinkBehind"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateSinkBehind",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_sink_paused{job="quorate",instance="a",sink="siem"}', values: 0+0x29 1+0x30}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateSinkPaused"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateSinkPaused",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_own_log{job="quorate",instance="a",party="node-1",log="0a"}', values: 1+0x60}
      - {series: 'quorate_audit_entries{job="quorate",instance="a"}', values: 100+10x29 200+0x30}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="b",party="node-1",log="0a"}', values: 105+10x29 395+0x30}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="b",party="node-1",log="0b"}', values: 9000+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogCut"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogCut",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_own_log{job="quorate",instance="a",party="node-1",log="0a"}', values: 1+0x60}
      - {series: 'quorate_audit_entries{job="quorate",instance="a"}', values: 100+10x60}
      - {series: 'quorate_audit_cosigned_entries{job="quorate",instance="a",node="2"}', values: 100+10x60}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="b",party="node-1",log="0a"}', values: 95+10x29 385+0x30}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="c",party="node-1",log="0a"}', values: 95+10x60}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="b",party="node-1",log="0b"}', values: 5+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogNotShown"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogNotShown",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_own_log{job="quorate",instance="a",party="node-1",log="0a"}', values: 1+0x29 stale}
      - {series: 'quorate_audit_own_log{job="quorate",instance="a",party="node-1",log="0b"}', values: _x30 1+0x30}
      - {series: 'quorate_audit_entries{job="quorate",instance="a"}', values: 100+0x60}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="b",party="node-1",log="0a"}', values: 100+0x60}
    promql_expr_test:
      - {eval_time: 29m, expr: 'count(ALERTS{alertname="QuorateLogNotShown"})', exp_samples: []}
      - {eval_time: 60m, expr: 'count(ALERTS{alertname="QuorateLogNotShown",alertstate="firing"})', exp_samples: [{value: 1}]}
  - interval: 1m
    input_series:
      - {series: 'quorate_audit_held_entries{job="quorate",instance="b",party="node-1",log="0a"}', values: 100+0x150}
      - {series: 'quorate_audit_held_entries{job="quorate",instance="c",party="node-1",log="0a"}', values: 100+0x150}
      - {series: 'quorate_audit_entries{job="quorate",instance="b"}', values: 100+1x150}
      - {series: 'quorate_audit_entries{job="quorate",instance="c"}', values: 100+0x89 100+1x60}
    promql_expr_test:
      - {eval_time: 90m, expr: 'count(ALERTS{alertname="QuorateLogStandsStill"})', exp_samples: []}
      - {eval_time: 150m, expr: 'count(ALERTS{alertname="QuorateLogStandsStill",alertstate="firing"})', exp_samples: [{value: 1}]}
