# wanted: hostPID: true
# wanted: privileged: true
hostPID: "true"
privileged: "true"
image:
  pullPolicy: ""
  tag: 3
