apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: shop
  # Add the labels that your Prometheus selects in its `podMonitorSelector`.
spec:
  selector:
    matchLabels: { app: shop }
  podMetricsEndpoints:
    - port: admin
      interval: 15s
      relabelings:
        # The alerts and the dashboard expect one job for each cluster, with a name that starts with `casty`.
        - { action: replace, sourceLabels: [__meta_kubernetes_namespace], targetLabel: job, replacement: casty-$1-shop }
        # A replaced pod has a new address, but is the same node.
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
