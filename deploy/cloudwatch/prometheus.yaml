# Scrape configuration for the CloudWatch agent. Install the agent on each node, with this file and
# agent.json in /opt/aws/amazon-cloudwatch-agent/etc/. Use one job name for all nodes of a cluster.
global:
  scrape_interval: 30s
scrape_configs:
  - job_name: holdfast
    static_configs:
      - targets: ["127.0.0.1:9121"]
