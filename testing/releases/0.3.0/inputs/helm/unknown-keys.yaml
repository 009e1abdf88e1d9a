# wanted: no value nameOverride
# wanted: no value image.registry
# wanted: no value password.needed
nameOverride: weave
image:
  registry: ""
password:
  needed: true
