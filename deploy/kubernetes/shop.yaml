# Three nodes of the shop. ../README.md says how to create the secrets `shop` and `shop-s3`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-archive
data:
  # The pods share no volume, so the archive is in S3. Name your own bucket, in which no rule expires current objects.
  CASTY_ARCHIVE: s3://YOUR-BUCKET/shop
  CASTY_ARCHIVE_KEYS_FILE: /etc/shop/archive.keys
  AWS_REGION: us-east-1
  # Remove this for Amazon's S3.
  AWS_ENDPOINT_URL: https://s3.example.org
---
apiVersion: v1
kind: Service
metadata:
  name: shop-nodes
spec:
  clusterIP: None
  # No node is ready before it has found the others, so DNS must list the pods that are not ready.
  publishNotReadyAddresses: true
  selector: { app: shop }
  ports:
    - { name: node, port: 8001 }
    - { name: admin, port: 9001 }
---
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  selector: { app: shop }
  ports:
    - { name: api, port: 8080 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: shop }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shop
spec:
  podSelector:
    matchLabels: { app: shop }
  policyTypes: [Ingress]
  ingress:
    # Only nodes may connect to nodes. Add the pods that use a `Client`.
    - from:
        - podSelector:
            matchLabels: { app: shop }
      ports:
        - port: 8001
    - ports:
        - port: 8080
        - port: 9001
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shop
spec:
  serviceName: shop-nodes
  replicas: 3
  # By default, the second pod would wait for the first one, which waits for the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # An update gives each node this time to catch up, before it stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels: { app: shop }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9001"
        #https prometheus.io/scheme: https
    spec:
      # Covers `http.shutdown_delay`, the last requests, and the hand-over of the groups.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        # The loss of a machine must stop only one node. Remove this to try the shop on one machine.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: shop }
      # So must the loss of a zone. Remove this if your machines have no zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: shop }
      containers:
        - name: shop
          image: registry.example.org/shop:1
          command: [shop, node]
          envFrom:
            - configMapRef: { name: shop-archive }
            - secretRef: { name: shop-s3 }
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            # From 1.35 on, Kubernetes copies this label from the machine to the pod. Before, the node has no zone.
            - name: CASTY_ZONE
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
            - { name: CASTY_CLUSTER_NAME, value: shop }
            - { name: CASTY_NODE_ID, value: $(POD) }
            - { name: CASTY_BIND, value: "0.0.0.0:8001" }
            - { name: CASTY_ADVERTISE, value: "$(POD).shop-nodes:8001" }
            - { name: CASTY_DISCOVERY_DNS, value: "shop-nodes:8001" }
            # The number of founders, and the fewest nodes with which the status is `ok`. It can stay when `replicas` rises.
            - { name: CASTY_EXPECTED_SIZE, value: "3" }
            # Set this to "true" once the cluster runs. Pods with empty volumes then never found a second cluster.
            - { name: CASTY_JOIN_ONLY, value: "false" }
            - { name: CASTY_DATA_DIR, value: /var/lib/shop/data }
            # This is for stored data. Loaded entities get most of the rest of the memory limit below.
            - { name: CASTY_MEMORY_BUDGET, value: 128MiB }
            - { name: CASTY_SECRET_FILE, value: /etc/shop/secret }
            - { name: CASTY_HTTP_API, value: "0.0.0.0:8080" }
            # The buffers of connections count against that limit of memory too.
            - { name: CASTY_HTTP_CONNECTIONS_MAX, value: "2048" }
            - { name: CASTY_HTTP_ADMIN, value: "0.0.0.0:9001" }
            - { name: CASTY_HTTP_TOKENS_FILE, value: /etc/shop/tokens }
            # Requests still arrive until all proxies know that the pod ends.
            - { name: CASTY_HTTP_SHUTDOWN_DELAY, value: 5s }
            - { name: CASTY_HTTP_BACKUP_DIR, value: /var/backups/shop/cluster }
            - { name: CASTY_HTTP_BACKUP_KEEP, value: "7" }
            - { name: CASTY_SHOP_TOKENS_FILE, value: /etc/shop/api.tokens }
            #https - { name: CASTY_TLS_CA_FILE, value: /etc/shop/ca.pem }
            #https - { name: CASTY_TLS_CERT_FILE, value: /etc/shop/node.pem }
            #https - { name: CASTY_TLS_KEY_FILE, value: /etc/shop/node.key }
            #https - { name: CASTY_HTTP_CERT_FILE, value: /etc/shop/node.pem }
            #https - { name: CASTY_HTTP_KEY_FILE, value: /etc/shop/node.key }
            #https - { name: CASTY_TLS_SERVER_NAME, value: shop-nodes }
            # For `kubectl exec shop-0 -- casty status`.
            - { name: CASTY_URL, value: "http://127.0.0.1:9001" }
            #https - { name: CASTY_CA_FILE, value: /etc/shop/ca.pem }
          ports:
            - { name: node, containerPort: 8001 }
            - { name: api, containerPort: 8080 }
            - { name: admin, containerPort: 9001 }
          # A node opens its file before it listens. After a crash of casty 0.1.3 or earlier, it reads all of it.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
              #https scheme: HTTPS
            periodSeconds: 2
            failureThreshold: 300
          # `/livez` does not depend on other nodes, so a lost majority restarts no pod.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
              #https scheme: HTTPS
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
              #https scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 2
          # There is no limit of processor time, because a throttled leader misses its heartbeats.
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/shop }
            - { name: backups, mountPath: /var/backups/shop }
            - { name: secrets, mountPath: /etc/shop, readOnly: true }
      volumes:
        - name: secrets
          secret: { secretName: shop, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
    # Backups have their own volume, so that they cannot fill the disk of the node. It needs room for eight of them.
    - metadata: { name: backups }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
