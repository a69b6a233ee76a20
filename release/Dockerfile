# The Python package and the command dpwa. Add PyTorch and your program in an image of your own, or build on one that has PyTorch:
#   BASE_IMAGE=YOUR_IMAGE bash release/build.sh wheel image
ARG BASE_IMAGE=python:3.13-slim
FROM ${BASE_IMAGE}
ARG VERSION
LABEL org.opencontainers.image.title="Dpwa" \
      org.opencontainers.image.description="Distributed training without a server, a barrier or an all-reduce" \
      org.opencontainers.image.licenses="BSD-3-Clause" \
      org.opencontainers.image.version="${VERSION}"
COPY *linux*.whl /tmp/wheels/
RUN python3 -m pip install --no-index --no-deps --no-cache-dir /tmp/wheels/*.whl && rm -r /tmp/wheels
ENTRYPOINT ["dpwa"]
