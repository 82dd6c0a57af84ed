# Lets you list and read the nightly backups with `kubectl exec` or `kubectl cp`. Delete it afterwards, because the nightly backup
# may be unable to mount the volume meanwhile. It stops by itself after twelve hours.
apiVersion: v1
kind: Pod
metadata:
  name: shop-copies
  labels: { app: shop-copies }
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: copies
      image: registry.example.org/shop
      workingDir: /var/backups/shop
      command: [sleep, 12h]
      resources:
        requests: { cpu: 10m, memory: 64Mi }
        limits: { memory: 256Mi }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: copies, mountPath: /var/backups/shop, readOnly: true }
  volumes:
    - name: copies
      persistentVolumeClaim: { claimName: shop-backup-copies }
