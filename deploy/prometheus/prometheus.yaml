# Prometheus configuration snippet for one cluster. For each additional cluster, add a job whose
# name also starts with "holdfast".
rule_files: [rules.yaml]

scrape_configs:
  - job_name: holdfast
    scrape_interval: 15s
    static_configs:
      - targets: [10.0.0.1:9121, 10.0.0.2:9121, 10.0.0.3:9121]
    # With metrics-tls:
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/holdfast-ca.crt}
    # With metrics-requirepass:
    # authorization: {credentials_file: /etc/prometheus/holdfast-password}
