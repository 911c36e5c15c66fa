# An example for Prometheus. Give each cluster its own job, with "tidemark" in its name.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: tidemark-core
    static_configs:
      - targets: ["127.0.0.1:8080"]
