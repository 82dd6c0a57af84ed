# The alerts and the dashboard expect that the name of the job starts with `casty`. Use one job for each cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: casty-shop
    #https scheme: https
    #https tls_config: { ca_file: ca.pem }
    static_configs:
      - targets: ["node-1.example.org:9001", "node-2.example.org:9001", "node-3.example.org:9001"]
    # In Kubernetes without the Prometheus Operator, instead (with HTTPS, add `server_name: shop-nodes` to `tls_config`):
    # dns_sd_configs:
    #   - names: [_admin._tcp.shop-nodes.default.svc.cluster.local]
