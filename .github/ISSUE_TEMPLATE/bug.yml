name: Bug report
description: Report a crash, a hang, or an incorrect training result.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: >-
        Remove tokens (`dpwa1-…`) and cluster keys from anything that you paste.
        To report a security vulnerability, follow SECURITY.md instead of opening an issue.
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
      description: Include a minimal program, the commands that start the workers, and your `dpwa.yaml` if you use one.
    validations:
      required: true
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: >-
        Paste the end of each worker's log from `dpwa-logs`, including the run summary.
        If the workers are still running, add the output of `dpwa status`.
      render: text
  - type: textarea
    id: environment
    attributes:
      label: Environment
      description: >-
        With Python, paste the report of `dpwa selftest`, which takes about two minutes.
        With .NET, include the output of `dpwa --version`, your operating system, and the version of TorchSharp.
    validations:
      required: true
