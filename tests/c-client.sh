#!/usr/bin/env bash
# Tests the C interface: compiles python/tests/support/programs/client.c against the libdpwa.so in a folder, and runs it. Set CC to choose the compiler.
#
#   bash tests/c-client.sh FOLDER [EMULATOR...]
set -euo pipefail
folder=$(realpath "$1"); shift
cd "$(dirname "$0")/.."
client=$(mktemp)
trap 'rm -f "$client"' EXIT
"${CC:-cc}" -Wall -Wextra -Werror -Isrc/Dpwa.Native -o "$client" python/tests/support/programs/client.c "$folder/libdpwa.so" -Wl,-rpath,"$folder"
free_ports='import socket; s = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]; print(*(x.getsockname()[1] for x in s))'
"$@" "$client" $("$(bash tests/python-environment.sh)" -c "$free_ports")
