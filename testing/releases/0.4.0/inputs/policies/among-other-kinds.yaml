apiVersion: v1
kind: Service
metadata: {name: db}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: db
spec:
  podSelector:
    <<: {matchLabels: {app: db}}
    matchExpressions: [{key: works.weave/scope, operator: NotIn, values: [whole-container]}]
