# CoreDNS, from the files of the machine
apiVersion: v1
kind: ServiceAccount
metadata: {name: coredns, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: coredns}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: coredns, namespace: kube-system}]
---
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec:
  clusterIP: "@ADDRESS@"
  clusterIPs: ["@ADDRESSES@"]
  ipFamilyPolicy: PreferDualStack
  selector: {app: coredns}
  ports: [{name: udp, port: 53, protocol: UDP}, {name: tcp, port: 53}]
---
apiVersion: v1
kind: Pod
metadata: {name: coredns, namespace: kube-system, labels: {app: coredns}}
spec:
  serviceAccountName: coredns
  nodeName: node1
  terminationGracePeriodSeconds: 0
  volumes: [{name: tools, hostPath: {path: "@TOOLS@"}}]
  containers:
    - name: coredns
      image: busybox:lab
      command: [sh, -c, 'printf ". {\nready\nkubernetes cluster.local in-addr.arpa\n@MORE@\n}\n" >Corefile; exec /tools/bin/coredns']
      volumeMounts: [{name: tools, mountPath: /tools, readOnly: true}]
      readinessProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 2, timeoutSeconds: 5}
