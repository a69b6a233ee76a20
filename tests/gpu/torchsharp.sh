#!/usr/bin/env bash
# Tests Dpwa.TorchSharp on this machine's GPU with two workers, and prints Markdown tables. Fails if a check fails.
#
#   dotnet publish tests/Dpwa.Gpu -c Release -r linux-x64 --self-contained -o FOLDER
#   bash tests/gpu/torchsharp.sh FOLDER [check|cost]                  runs one part, or both
#   DPWA_TEST_DEVICE=cpu bash tests/gpu/torchsharp.sh FOLDER          runs them on the CPU, with a toy model
#
# Requires dpwa on the PATH, and PyTorch 2.10 to 2.12, whose libraries the program uses. It needs neither .NET nor network access.
# Set PYTHON to choose the interpreter, or DPWA_TEST_LIBTORCH to the folders of another libtorch, separated by colons.
set -euo pipefail
program=$(realpath "${1:?Pass the folder into which tests/Dpwa.Gpu was published.}")/Dpwa.Gpu
parts=${2:-check cost}

# PyTorch's wheels keep the CUDA libraries in packages of their own.
find_libraries='
import importlib.util, pathlib
torch = pathlib.Path(importlib.util.find_spec("torch").origin).parent
print((torch / "lib/libtorch_cpu.so").resolve().parent, *torch.parent.glob("nvidia/*/lib"), sep=":")'
libraries=${DPWA_TEST_LIBTORCH:-$("${PYTHON:-python3}" -c "$find_libraries")}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Each of the two workers gets four cores, like a rented GPU.
cores=()
if [ "$(nproc)" -gt 8 ]; then
  first=$(grep -oP 'Cpus_allowed_list:\s*\K\d+' /proc/self/status)
  cores=(taskset -c "$first-$((first + 7))")
fi

# Usage: run METHOD ARGUMENTS... Prints the row of the table, and after a failure the workers' output on standard error.
run() {
  local folder status=0
  folder=$(mktemp -d -p "$work")
  (cd "$folder" && DPWA_REQUIRE_JOIN=0 OMP_NUM_THREADS=1 timeout -k 10 150 "${cores[@]}" \
    dpwa run --workers 2 --method "$1" --no-stagger --grace 5 \
    env LD_LIBRARY_PATH="$libraries${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}" "$program" "${@:2}") > "$folder/output" 2>&1 || status=$?
  cat "$folder/report.md" 2> /dev/null || { echo "| $* | FAILED with status $status |"; status=1; }
  [ "$status" = 0 ] || tail -n 25 "$folder/output" | cut -c 1-240 >&2
  return "$status"
}

failed=0
for part in $parts; do
  case $part in
    check)
      echo '| method | dtype | loss alone | loss of two workers | asynchronous steps | result |'
      echo '|---|---|--:|--:|--:|---|'
      for method in sparse ad-psgd; do
        for dtype in float32 bfloat16; do
          run "$method" check "$dtype" || failed=1
        done
      done
      ;;
    cost)
      echo '| weights | cores | ms alone (median) | ms with Dpwa (median) | longer by | ms of these in Step | steps per visit' \
        '| asynchronous | host MB (peak) | GPU MB | join, s | end, s |'
      echo '|--:|--:|--:|--:|--:|--:|--:|---|--:|--:|--:|--:|'
      run sparse cost || failed=1
      ;;
    *)
      echo "Unknown part '$part'. Choose check or cost." >&2
      exit 2
      ;;
  esac
  echo
done
exit "$failed"
