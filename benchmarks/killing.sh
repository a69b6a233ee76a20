# Helper functions for the benchmarks that kill workers. They run `dpwa run --restart on-failure` in the background and kill random
# workers with SIGKILL. The sourcing script must set $out to the results directory, which contains dpwa.yaml.
dpwa() { dotnet src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli.dll "$@"; }

# start RUN COMMAND...: starts the workers. Their logs go to $out/RUN, and the events of `dpwa run` to $out/RUN.events.
run="" supervisor=""
start() {
  run=$1
  rm -rf "${out:?}/$run"
  dpwa run --config "$out/dpwa.yaml" --logs "$out/$run" --restart on-failure --json -- "${@:2}" > "$out/$run.events" 2> "$out/$run.errors" &
  supervisor=$!
}

# finish: waits until the workers have exited. stop: stops them.
finish() { wait "$supervisor" || true; run=""; }
stop() { dpwa stop --logs "$out/$run" > /dev/null; finish; }
trap '[ -z "$run" ] || stop' EXIT

# process WORKER: prints the ID of the worker's current process, if it is running.
process() {
  local id; id=$(sed -nE "s/.*\"event\":\"started\",\"worker\":\"$1\",\"processId\":([0-9]+).*/\1/p" "$out/$run.events" | tail -1)
  if [ -n "$id" ] && kill -0 "$id" 2> /dev/null; then echo "$id"; fi
}

# kill_one: kills a random one of w1 to w8. Workers that wait for their restart are skipped.
kill_one() {
  local id="" tries=0
  until [ -n "$id" ] || [ $((++tries)) -gt 200 ]; do id=$(process "w$((RANDOM % 8 + 1))"); done
  [ -n "$id" ] && kill -9 "$id"
}
