# Backs up the whole cluster each night, to the volume `backups` of shop-0. That node keeps the last seven.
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
              image: registry.example.org/shop:1
              command: [casty, backup, --url, "http://shop-0.shop-nodes:9001", --token-file, /etc/shop/backup.token]
              resources:
                requests: { cpu: 10m, memory: 64Mi }
                limits: { memory: 64Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: token, mountPath: /etc/shop, readOnly: true }
          volumes:
            - name: token
              secret:
                secretName: shop
                defaultMode: 0440
                items:
                  - { key: backup.token, path: backup.token }
