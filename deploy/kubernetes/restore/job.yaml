# Restores the archive or a backup into the directory `restored` on the volume of shop-0. It never touches a node's data, so it can
# run while the cluster serves. docs/runbooks/back-up-and-restore.md shows how to start it, and how to switch to the result.
apiVersion: batch/v1
kind: Job
metadata:
  name: shop-restore
spec:
  # A wrong time or a damaged source needs a decision, not a retry.
  backoffLimit: 0
  template:
    metadata:
      # Not `app: shop`, which would make the pod a node for the services and the disruption budget.
      labels: { app: shop-restore }
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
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
        # While shop-0 exists, only its machine can mount the volume.
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { statefulset.kubernetes.io/pod-name: shop-0 }
      containers:
        - name: restore
          image: registry.example.org/shop
          workingDir: /var/lib/shop
          command:
            - sh
            - -ec
            - |
              case "${AT:+archive}${BACKUP:+backup}" in
              archive)
                  set -- --at "$AT" ${TIMELINE:+--timeline "$TIMELINE"} "$CASTY_ARCHIVE"
                  ;;
              backup)
                  # The volume of the copies may be in another zone, so this pod can't mount it.
                  echo "waiting for the upload of $BACKUP"
                  until [ -e /var/tmp/uploaded ]; do sleep 1; done
                  casty inspect "/var/tmp/$BACKUP"
                  set -- "/var/tmp/$BACKUP"
                  ;;
              *)
                  echo "cannot choose a source; set either AT or BACKUP" >&2
                  exit 2
                  ;;
              esac

              # `restoring` is the incomplete output of an interrupted Job.
              rm -rf restoring
              if ! casty recover --paused --node shop-0 --into restoring "$@" >/var/tmp/report 2>/var/tmp/errors; then
                  cat /var/tmp/errors >&2
                  case "$(cat /var/tmp/errors)" in
                  *--timeline*) echo "for this Job, write TIMELINE=ID next to AT=..., instead of --timeline" >&2 ;;
                  esac
                  exit 1
              fi
              cat /var/tmp/errors >&2
              casty inspect restoring >/dev/null
              if [ -e restored ]; then mv -T restored "unused-$(date -u +%FT%H-%M-%SZ)"; fi
              mv -T restoring restored
              sync -f .

              # Other timelines may have later data.
              [ -z "$AT" ] || casty archive list "$CASTY_ARCHIVE"
              # The report ends with advice for starting the nodes by hand.
              while IFS= read -r line; do
                  case "$line" in "start shop-0 "*) break ;; *) echo "$line" ;; esac
              done </var/tmp/report
              echo "the restored data is ready, and the nodes don't use it until you switch to it"
          envFrom:
            - configMapRef: { name: shop-archive }
            - secretRef: { name: shop-s3 }
          resources:
            # The requests are small, so that the pod fits beside shop-0.
            requests: { cpu: 10m, memory: 256Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/shop }
            - { name: secrets, mountPath: /etc/shop, readOnly: true }
            - { name: scratch, mountPath: /var/tmp }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-shop-0 }
        - name: secrets
          secret:
            secretName: shop
            defaultMode: 0440
            items:
              - { key: archive.keys, path: archive.keys }
        - name: scratch
          emptyDir: {}
