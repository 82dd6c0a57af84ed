# Encrypts all traffic, with ca.pem, node.pem and node.key from the secret `shop`. List it after `prometheus`, which it patches.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: { name: shop }
      spec:
        template:
          metadata:
            annotations: { prometheus.io/scheme: https }
          spec:
            containers:
              - name: shop
                env:
                  - { name: CASTY_TLS_CA_FILE, value: /etc/shop/ca.pem }
                  - { name: CASTY_TLS_CERT_FILE, value: /etc/shop/node.pem }
                  - { name: CASTY_TLS_KEY_FILE, value: /etc/shop/node.key }
                  # The nodes dial each other's addresses, which the certificate can't list.
                  - { name: CASTY_TLS_SERVER_NAME, value: shop-nodes }
                  - { name: CASTY_HTTP_CERT_FILE, value: /etc/shop/node.pem }
                  - { name: CASTY_HTTP_KEY_FILE, value: /etc/shop/node.key }
                  - { name: CASTY_URL, value: "https://127.0.0.1:9001" }
                  - { name: CASTY_CA_FILE, value: /etc/shop/ca.pem }
                startupProbe: { httpGet: { scheme: HTTPS } }
                livenessProbe: { httpGet: { scheme: HTTPS } }
                readinessProbe: { httpGet: { scheme: HTTPS } }
  # In both CronJobs, the first variable is the URL, and the first volume has the secrets.
  - target: { kind: CronJob, name: shop-(backup|verify) }
    patch: |
      - op: test
        path: /spec/jobTemplate/spec/template/spec/containers/0/env/0/name
        value: CASTY_URL
      - op: replace
        path: /spec/jobTemplate/spec/template/spec/containers/0/env/0/value
        value: https://shop-admin:9001
      - op: add
        path: /spec/jobTemplate/spec/template/spec/containers/0/env/-
        value: { name: CASTY_CA_FILE, value: /etc/shop/ca.pem }
      - op: add
        path: /spec/jobTemplate/spec/template/spec/volumes/0/secret/items/-
        value: { key: ca.pem, path: ca.pem }
  - target: { kind: PodMonitor, name: shop }
    patch: |
      - op: add
        path: /spec/podMetricsEndpoints/0/scheme
        value: https
      - op: add
        path: /spec/podMetricsEndpoints/0/tlsConfig
        value: { serverName: shop-nodes, ca: { secret: { name: shop, key: ca.pem } } }
