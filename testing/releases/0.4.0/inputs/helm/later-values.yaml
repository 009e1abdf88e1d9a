# wanted: "requests":{"cpu":"250m","memory":"128Mi"}
# wanted: kind: PodMonitor
range: auto
ipv6Prefix: fd00:77::/96
move: {from: 10.244.0.0/16}
password: {required: true}
cni: {writeConfig: false}
env: {WEAVE_MTU: 1376, HAIRPIN_MODE: false}
resources:
  limits: {cpu: 1, memory: 1Gi}
updateStrategy: {type: OnDelete}
podMonitor: {enabled: true}
