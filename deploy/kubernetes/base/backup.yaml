# Backs up the whole cluster each night through any node that is ready, and keeps the last 14 verified copies on the volume of ../backup-copies.claim.
apiVersion: v1
kind: Service
metadata:
  name: shop-admin
spec:
  selector: { app: shop }
  ports:
    - { name: admin, port: 9001 }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shop-backup
spec:
  schedule: "0 2 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 6
      activeDeadlineSeconds: 14400
      template:
        metadata:
          # Not `app: shop`, which would make the pod a node for the services and the disruption budget.
          labels: { app: shop-backup }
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
            - name: backup
              image: registry.example.org/shop
              command:
                - casty
                - backup
                - --token-file
                - /etc/shop/backup.token
                - --into
                - /var/backups/shop
                - --keep
                - "14"
              env:
                - { name: CASTY_URL, value: "http://shop-admin:9001" }
              resources:
                requests: { cpu: 100m, memory: 256Mi }
                limits: { memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: token, mountPath: /etc/shop, readOnly: true }
                - { name: copies, mountPath: /var/backups/shop }
          volumes:
            - name: token
              secret:
                secretName: shop
                defaultMode: 0440
                items:
                  - { key: backup.token, path: backup.token }
            - name: copies
              persistentVolumeClaim: { claimName: shop-backup-copies }
