# Proves each night that the archive restores, and tells the result to the cluster, through the service `shop-admin` of backup.yaml.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shop-verify
spec:
  schedule: "0 4 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 14400
      template:
        metadata:
          # Not `app: shop`, which would make the pod a node for the services and the disruption budget.
          labels: { app: shop-verify }
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: verify
              image: registry.example.org/shop
              command:
                - casty
                - archive
                - verify
                # Older bases were read in earlier nights, and each download costs money.
                - --since
                - 36h
                - --token-file
                - /etc/shop/verify.token
                - --scratch
                - /var/tmp
              env:
                - { name: CASTY_URL, value: "http://shop-admin:9001" }
              envFrom:
                - configMapRef: { name: shop-archive }
                - secretRef: { name: shop-s3 }
              resources:
                # The restored point needs as much room as one backup.
                requests: { cpu: 500m, memory: 1Gi, ephemeral-storage: 10Gi }
                limits: { memory: 1Gi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: secrets, mountPath: /etc/shop, readOnly: true }
                - { name: scratch, mountPath: /var/tmp }
          volumes:
            - name: secrets
              secret:
                secretName: shop
                defaultMode: 0440
                items:
                  - { key: archive.keys, path: archive.keys }
                  - { key: verify.token, path: verify.token }
            - name: scratch
              emptyDir: {}
