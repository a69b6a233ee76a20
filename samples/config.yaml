# Four workers on this machine. Every worker reads the same file and is told its own name.
# Only `workers` is required; each other key is shown with its default value.
# All keys are explained in docs/configuration.md.

workers:
  - {name: w1, host: localhost, port: 23700}
  - {name: w2, host: localhost, port: 23701}
  - {name: w3, host: localhost, port: 23702}
  - {name: w4, host: localhost, port: 23703}

# Gossip averaging: see docs/methods.md for the other methods.
method: ad-psgd

# The chance that a step starts an exchange with a peer.
fetch_probability: 1

# How long one network operation may take at most, in milliseconds. A peer that has been fast is given less time.
timeout_ms: 2500
