name: Feature request
description: Suggest a feature, or describe a use case that Dpwa does not support.
labels: [enhancement]
body:
  - type: textarea
    id: training
    attributes:
      label: What do you want to train, and on which hardware?
      description: Include the model size, the framework, the number of machines and GPUs, and the network between them.
    validations:
      required: true
  - type: textarea
    id: obstacle
    attributes:
      label: What is missing, and how do you work around it today?
    validations:
      required: true
