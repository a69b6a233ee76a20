workers:                        # the names of the services in compose.yaml
  - { name: w1, host: w1, port: 23700 }
  - { name: w2, host: w2, port: 23700 }
  - { name: w3, host: w3, port: 23700 }
  - { name: w4, host: w4, port: 23700 }
