name: Bug report
description: Something fails, hangs, or gives a wrong model.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Remove join tokens (`dpwa1-…`) and cluster keys from what you paste. For a vulnerability, follow SECURITY.md instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How can we reproduce it?
      description: The commands that start the workers, the configuration if you have one, and the smallest program that shows the problem.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: The end of each worker's log in `dpwa-logs`, with the summary of the run. If the workers still run, add `dpwa status`.
      render: text
  - type: textarea
    id: environment
    attributes:
      label: Environment
      description: >-
        The output of `dpwa --version`, your operating system, and the versions of PyTorch or TorchSharp and of your framework.
        For a problem on GPUs, add the report of `bash tests/gpu.sh`.
    validations:
      required: true
