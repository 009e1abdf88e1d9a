image:
  repository: weave-kube
  # By default the version of the chart
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Addresses of all pods; kube-proxy needs the same as its clusterCIDR
range: 10.32.0.0/12

# Secret and key with the password that admits nodes and encrypts their traffic
password:
  secret: weave-passwd
  key: weave-passwd
  # No pod starts without that password; another secret or key implies this. Otherwise a new cluster without the
  # Secret is unencrypted.
  required: false

# Directories of the container runtime
cni:
  binDir: /opt/cni/bin
  confDir: /etc/cni/net.d

# Further variables, such as WEAVE_MTU: "1376"
env: {}

# For runtimes that name a network namespace by a process, such as cri-dockerd
hostPID: false

# For runtimes that deny containers /dev/net/tun, such as runc 1.2.0 to 1.2.3
privileged: false

resources:
  requests:
    cpu: 50m
    memory: 64Mi

nodeSelector:
  kubernetes.io/os: linux

# The pods remove the network from their nodes
uninstall: false
