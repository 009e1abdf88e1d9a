name: Feature
description: Something that the network should do
body:
  - type: textarea
    id: goal
    attributes:
      label: What do you want to achieve, and what is in the way?
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Your network
      description: Tell its size and its runtimes, or attach the output of `weavectl report`.
