# A configuration for four workers on one machine. All workers read the same file.
# Only `workers` is required. The other keys are shown with their default values.
# See docs/configuration.md for the full list.

workers:
  - {name: w1, host: localhost, port: 23700}
  - {name: w2, host: localhost, port: 23701}
  - {name: w3, host: localhost, port: 23702}
  - {name: w4, host: localhost, port: 23703}

# The gossip method: auto chooses between ad-psgd and sparse. docs/methods.md describes all methods.
method: auto

# The probability that a step starts an exchange with a peer.
fetch_probability: 1

# The timeout for a single network operation, in milliseconds.
timeout_ms: 2500
