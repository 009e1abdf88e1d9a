apiVersion: v1
kind: List
metadata: {resourceVersion: ""}
items:
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: db, namespace: shop, uid: "1", creationTimestamp: null}
  spec:
    podSelector: &db {matchLabels: {version: 1.10, primary: true}}
    policyTypes: [Ingress, Egress]
    ingress:
    - from: [{podSelector: *db}, {ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]
      ports: [{port: sql}, {protocol: UDP, port: 8000, endPort: 8099}]
  status: {}
