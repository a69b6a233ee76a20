"""The program that ``dpwa run`` launches for a notebook (see notebook.py). It exits with the kernel, with 0 if the run is complete."""
import json
import os
import socket
import sys

VARIABLES = ("DPWA_NAME", "DPWA_CONFIG", "DPWA_RANK", "DPWA_WORLD_SIZE", "DPWA_RESTART_COUNT", "CUDA_VISIBLE_DEVICES")

if __name__ == "__main__":
    port, secret = os.environ["DPWA_KERNEL"].split()
    with socket.create_connection(("127.0.0.1", int(port))) as kernel:
        kernel.sendall(json.dumps([secret, {name: os.environ[name] for name in VARIABLES if name in os.environ}]).encode() + b"\n")
        state = b"0"
        while news := kernel.recv(1):
            state = news
    sys.exit(0 if state == b"1" else 1)
