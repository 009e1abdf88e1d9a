# wanted: "requests":{"cpu":"200m","memory":"100Mi"}
# wanted: WARNING: resources.limits
resources:
  limits:
    cpu: 200m
    memory: 100Mi
