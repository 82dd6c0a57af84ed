# Rejects a scale-down that would stop a node which still holds replicas. A cluster administrator applies this file once, and it
# then protects the StatefulSets of all namespaces whose pods have the label below. It needs Kubernetes 1.30.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: casty-scale-down
spec:
  # The rules run once for each pod of the namespace that the binding selects, with that pod in `params`.
  paramKind: { apiVersion: v1, kind: Pod }
  matchConstraints:
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
  matchConditions:
    - name: pod-of-this-statefulset
      expression: params != null && params.metadata.?generateName.orValue('') == request.name + '-'
    # Scaling to zero stops the whole cluster, and keeps its data.
    - name: scale-down
      expression: object.spec.?replicas.orValue(0) > 0 && object.spec.replicas < oldObject.spec.?replicas.orValue(0)
  variables:
    - name: last
      expression: request.name + '-' + string(oldObject.spec.replicas - 1)
    # A pod that is still pending has no running node, so a scale-up that found no room can be undone in one step.
    - name: stopsNode
      expression: >-
        int(params.metadata.labels['apps.kubernetes.io/pod-index']) >= object.spec.replicas && params.status.phase != 'Pending'
    # A node is no longer ready once it leaves.
    - name: isReady
      expression: params.status.?conditions.orValue([]).exists(it, it.type == 'Ready' && it.status == 'True')
    - name: remedy
      expression: >-
        'run `kubectl exec ' + request.name + '-0 -- casty leave ' + variables.last + '`, wait until that pod is not ready, ' +
        'and then scale to ' + string(oldObject.spec.replicas - 1)
  validations:
    - expression: object.spec.replicas >= 3
      message: cannot run fewer than three nodes, because one failure would stop the cluster; to stop all nodes, scale to 0
    - expression: "!variables.stopsNode || params.metadata.name == variables.last"
      messageExpression: "'cannot remove several nodes at once, because groups could lose their majority; ' + variables.remedy"
    - expression: "!variables.stopsNode || params.metadata.name != variables.last || !variables.isReady"
      messageExpression: "'cannot remove ' + variables.last + ', because it has not left the cluster; ' + variables.remedy"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: casty-scale-down
spec:
  policyName: casty-scale-down
  validationActions: [Deny]
  paramRef:
    selector:
      matchLabels: { app.kubernetes.io/component: casty-node }
    parameterNotFoundAction: Allow
