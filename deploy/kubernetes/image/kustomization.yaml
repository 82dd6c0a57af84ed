# The image of the nodes, the nightly jobs and the restore Job. Set `newName` and `newTag`, and leave `name` as it is.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
images:
  - name: registry.example.org/shop
    newName: registry.example.org/shop
    newTag: "1"
