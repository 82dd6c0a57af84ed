# Lets the Prometheus Operator scrape the nodes. ../../README.md shows how to give it the alerts.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - monitor.yaml
