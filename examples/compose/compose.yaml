# Runs four workers on this machine. dpwa.yaml lists them, and docs/guides/kubernetes.md shows how to build the image.
#
#   docker compose up
x-worker: &worker
  image: my-training:1
  # The workers share a home, in which the first one creates their key.
  environment: { HOME: /home/dpwa }
  volumes: [./dpwa.yaml:/app/dpwa.yaml:ro, ./models:/models, home:/home/dpwa]

services:
  w1: *worker
  w2: *worker
  w3: *worker
  w4: *worker

volumes:
  home: {}
