# Runs the shop: `kubectl apply --kustomize deploy/kubernetes`. ../README.md has the steps before and after that command.
# Set the bucket here, and the image in image/kustomization.yaml.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - base
components:
  - image
  # - prometheus
  # - https
configMapGenerator:
  - name: shop-archive
    # The restore Job finds the ConfigMap by this name.
    options: { disableNameSuffixHash: true }
    literals:
      # The pods share no volume, so the archive is in S3. Name your own bucket, in which no rule expires current objects.
      - CASTY_ARCHIVE=s3://YOUR-BUCKET/shop
      - CASTY_ARCHIVE_KEYS_FILE=/etc/shop/archive.keys
      - AWS_REGION=us-east-1
      # Remove this for Amazon's S3.
      - AWS_ENDPOINT_URL=https://s3.example.org
# Put your own settings and resources into a patch, such as this one:
# patches:
#   - patch: |
#       apiVersion: apps/v1
#       kind: StatefulSet
#       metadata: { name: shop }
#       spec:
#         template:
#           spec:
#             containers:
#               - name: shop
#                 env:
#                   - { name: CASTY_MEMORY_BUDGET, value: 256MiB }
#                 resources:
#                   requests: { cpu: "2", memory: 4Gi }
#                   limits: { memory: 4Gi }
