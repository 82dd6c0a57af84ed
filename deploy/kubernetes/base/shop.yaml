# The nodes of the shop, with their services.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-settings
data:
  # Pods with empty volumes wait for the cluster, instead of bootstrapping a second one.
  CASTY_JOIN_ONLY: "true"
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
  labels: { app: shop }
spec:
  serviceName: shop-nodes
  # There is no `replicas`, because each `kubectl apply` would reset the number of nodes. Use `kubectl scale`.
  # By default, the second pod would wait for the first one, which waits for the others. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # An update gives each node this time to catch up, before it stops the next one.
  minReadySeconds: 15
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels:
        app: shop
        # ../scale-down.policy protects the pods with this label.
        app.kubernetes.io/component: casty-node
      annotations:
        kubectl.kubernetes.io/default-container: shop
        prometheus.io/scrape: "true"
        prometheus.io/port: "9001"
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
      initContainers:
        # Each restore gets a new id in the ConfigMap `shop-restore`. At its first start with that id, a pod sets its data
        # aside, and uses what the Job of ../restore has prepared instead. If the ConfigMap names an id to undo, the pod
        # uses what it set aside for that id. The script can be interrupted anywhere.
        - name: switch
          image: registry.example.org/shop
          workingDir: /var/lib/shop
          command:
            - sh
            - -ec
            - |
              [ -n "$RESTORE" ] || exit 0
              last=$(if [ -e last-restore ]; then cat last-restore; fi)
              [ "$last" != "$RESTORE" ] || exit 0
              next=restored
              [ -z "$UNDO" ] || next=before-$UNDO

              # A pod that has not taken part in a switch has nothing to undo.
              if [ -z "$UNDO" ] || [ "$UNDO" = "$last" ]; then
                  if [ -d data ] && [ ! -e "before-$RESTORE" ]; then
                      if [ "$POD" = shop-0 ] && [ ! -d "$next" ]; then
                          echo "cannot switch, because $PWD/$next does not exist; follow the runbook's step for undoing a restore" >&2
                          exit 1
                      fi
                      mv -T data "before-$RESTORE"
                      echo "the previous data is now in $PWD/before-$RESTORE"
                  fi
                  if [ -d "$next" ]; then
                      mkdir -p "before-$RESTORE"
                      mv -T "$next" data
                  fi
              fi
              echo "$RESTORE" >last-restore
              sync -f .
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: RESTORE
              valueFrom:
                configMapKeyRef: { name: shop-restore, key: id, optional: true }
            - name: UNDO
              valueFrom:
                configMapKeyRef: { name: shop-restore, key: undo, optional: true }
          resources:
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 64Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/shop }
      containers:
        - name: shop
          image: registry.example.org/shop
          command: [shop, node]
          envFrom:
            - configMapRef: { name: shop-settings }
            - configMapRef: { name: shop-archive }
            - secretRef: { name: shop-s3 }
            # This exists only during the first start, and overrides `CASTY_JOIN_ONLY` of `shop-settings`.
            - configMapRef: { name: shop-bootstrap, optional: true }
          env:
            - name: POD
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            # From 1.35 on, Kubernetes copies this label from the machine to the pod. Before, the node has no zone.
            - name: CASTY_ZONE
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
            - { name: CASTY_CLUSTER_NAME, value: shop }
            - { name: CASTY_NODE_ID, value: $(POD) }
            - { name: CASTY_BIND, value: "0.0.0.0:8001" }
            # Not the pod's name, for which a DNS cache keeps the address of the previous pod. If the pods have IPv6
            # addresses, write "[$(POD_IP)]:8001", and replace each 0.0.0.0 with [::].
            - { name: CASTY_ADVERTISE, value: "$(POD_IP):8001" }
            - { name: CASTY_DISCOVERY_DNS, value: "shop-nodes:8001" }
            # The number of initial members, and the fewest nodes with which the status is `ok`. It can stay when you add nodes.
            - { name: CASTY_EXPECTED_SIZE, value: "3" }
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
            # For `kubectl exec shop-0 -- casty status`.
            - { name: CASTY_URL, value: "http://127.0.0.1:9001" }
            - { name: CASTY_TOKEN_FILE, value: /etc/shop/admin.token }
            # `casty archive verify` needs room for one backup.
            - { name: TMPDIR, value: /var/backups/shop }
          ports:
            - { name: node, containerPort: 8001 }
            - { name: api, containerPort: 8080 }
            - { name: admin, containerPort: 9001 }
          # A node opens its file before it listens. After a crash of casty 0.1.3 or earlier, it reads all of it.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 2
            failureThreshold: 300
          # `/livez` does not depend on other nodes, so a lost majority restarts no pod.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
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
  # These labels make Kubernetes reject `kubectl apply` on a StatefulSet from casty's earlier manifests. Those set `replicas`,
  # so the update would scale it to one pod. ../../README.md has the steps for such a cluster.
  volumeClaimTemplates:
    - metadata: { name: data, labels: { app: shop } }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
    # Backups have their own volume, so that they cannot fill the disk of the node. It needs room for eight of them.
    - metadata: { name: backups, labels: { app: shop } }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
