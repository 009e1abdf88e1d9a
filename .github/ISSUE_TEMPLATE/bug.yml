name: Bug
description: Something does not work as the manual says. For a vulnerability, follow SECURITY.md instead.
body:
  - type: textarea
    id: steps
    attributes:
      label: What did you do, and what happened?
      description: Give the commands, their output, and what you expected.
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Output of weavectl report
      description: >-
        Run `weavectl report` on each host that is involved, and attach the output. It has the names and addresses of
        your hosts and containers. If weaved does not start, give `weavectl check` and `weavectl logs` instead.
    validations:
      required: true
  - type: input
    id: system
    attributes:
      label: Distribution, and version of Docker, podman or Kubernetes
