# Prometheus configuration snippet for pods deployed from ../kubernetes, in any namespace.
rule_files: [rules.yaml]

scrape_configs:
  - job_name: holdfast
    # With metrics-requirepass:
    # authorization: {credentials_file: /etc/prometheus/holdfast-password}
    kubernetes_sd_configs:
      - role: pod
        selectors: [{role: pod, label: app=holdfast}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: metrics, action: keep}
      # Each namespace holds one cluster, so it gets its own job name.
      - {source_labels: [__meta_kubernetes_namespace], target_label: job, replacement: holdfast-$1}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
