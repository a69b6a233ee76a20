name: Feature request
description: Dpwa does not fit your training.
labels: [enhancement]
body:
  - type: textarea
    id: training
    attributes:
      label: What do you want to train, and on what?
      description: The model's size, the framework, the number of machines and GPUs, and the network between them.
    validations:
      required: true
  - type: textarea
    id: obstacle
    attributes:
      label: What is in your way, and what do you do instead today?
    validations:
      required: true
