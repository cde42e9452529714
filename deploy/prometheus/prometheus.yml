# Prometheus configuration for one cluster. The job name must begin with "quorate".
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files:
  - alerts.yml
  - relayer-alerts.yml
  - watcher-alerts.yml
scrape_configs:
  - job_name: quorate
    file_sd_configs:
      # [{"targets": ["10.0.0.11:9465"], "labels": {"instance": "node-1"}}, ...]
      - files: [prometheus-targets.json]
