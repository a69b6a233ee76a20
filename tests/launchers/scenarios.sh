#!/usr/bin/env bash
# The scenarios of tests/launchers.sh. Run this script inside isolated.sh.
set -euo pipefail
trap 'echo "Line $LINENO has failed: $BASH_COMMAND"; tail -n 30 ./*.log' ERR
launchers=$(cd "$(dirname "$0")" && pwd)
project=$(cd "$launchers/../.." && pwd)
slurm=$launchers/slurm.sh
options=(--non-iid --json --test-every 500)
least=0
export TERM=dumb                # otherwise, .NET prints terminal escape codes
start=$SECONDS
mkdir "$ISOLATED/bin"
ln -s "$project/src/Dpwa.Cli/bin/Release/net10.0/Dpwa.Cli" "$ISOLATED/bin/dpwa"
PATH=$ISOLATED/bin:$PATH

# folder NAME: creates a folder with the files of an example and the program, and changes to it.
folder() {
  mkdir -p "$ISOLATED/work/$1"
  cd "$ISOLATED/work/$1"
  cp "$project/examples/$1"/* .
  cp -r "$project/tests/Digits/bin/Release/net10.0" out
}

# accuracies LOG...: prints the final test accuracy of each worker in percent.
accuracies() {
  sed -nE 's/.*"name":"([^"]+)","images".*"test_accuracy":([0-9.]+).*/\1 \2/p' "$@" |
    awk '{ last[$1] = $2 } END { for (name in last) printf "%.0f\n", 100 * last[name] }'
}

# expect WORKERS SCENARIO LOG...: prints the accuracies. Ends the test unless all workers have learned enough.
expect() {
  local workers=$1 scenario=$2 found right; shift 2
  mapfile -t found < <(accuracies "$@")
  printf '%-52s %-24s %3d s\n' "$scenario" "${found[*]/%/ %}" $((SECONDS - start))
  start=$SECONDS
  for right in "${found[@]}"; do [ "$right" -ge "$least" ] || workers=0; done
  [ ${#found[@]} = "$workers" ] || { tail -n 30 "$@"; exit 1; }
}

# eventually COMMAND...: waits until a command succeeds.
eventually() {
  for _ in $(seq 600); do
    ! "$@" > /dev/null 2>&1 || return 0
    sleep 0.2
  done
  echo "Two minutes have passed without: $*"
  exit 1
}
has_results() { [ "$(accuracies "$2" | wc -l)" = "$1" ]; }
has_running() { [ "$("$slurm" run squeue --noheader --states running | wc -l)" = "$1" ]; }
# Without arguments, the commands find the newest job in this folder.
watch_finds() { "$slurm" run dpwa status --timeout 60 | grep -q "$1 of $1 workers running"; }
is_idle() { [ -z "$("$slurm" run squeue --noheader)" ]; }

# image OPTION...: builds the image of the Dockerfile, with Digits and these options as its program.
image() {
  local program; program=$(printf ', "%s"' Digits.dll "${options[@]}" "$@")
  sed "s|, \"MyTraining.dll\"|$program|" Dockerfile | podman build --quiet --tag my-training:1 --file - . > /dev/null
}

folder slurm
"$slurm" start

{
  printf '%s\n' 'fetch_probability: 0' 'workers:'
  printf '  - { name: w%s, host: localhost, port: 2370%s }\n' 1 1 2 2 3 3 4 4
} > alone.yaml
DPWA_CONFIG=alone.yaml DPWA_NAME=w1 dotnet out/Digits.dll "${options[@]}" > alone.log 2>&1
expect 1 "one worker alone" alone.log
least=$((20 + $(accuracies alone.log)))

"$slurm" run srun --nodes 4 dotnet out/Digits.dll "${options[@]}" > srun.log 2>&1
expect 4 "srun: four nodes" srun.log
"$slurm" run srun --nodes 1 --ntasks 4 dotnet out/Digits.dll "${options[@]}" > one-node.log 2>&1
expect 4 "srun: four tasks on one node" one-node.log

"$slurm" run sbatch array.sbatch dotnet out/Digits.dll "${options[@]}" --steps 12000 > /dev/null
eventually grep '"step":1000' worker-0.log
eventually watch_finds 4
"$slurm" run srun --partition urgent true 2> /dev/null
# Slurm needs half a minute to start the task again. On a fast machine, the others would be done by then.
eventually grep '"step":3000' worker-?.log
pkill -STOP -f '^[^ ]*dotnet out/Digits.dll'
eventually has_running 4
pkill -CONT -f '^[^ ]*dotnet out/Digits.dll'
eventually is_idle
grep -q PREEMPTION worker-?.log
expect 4 "sbatch array.sbatch: one is pre-empted and returns" worker-?.log

# The node vanishes without closing its connections, so the final merge would wait three minutes for it.
echo 'outage_timeout_ms: 10000' >> dpwa.yaml
"$slurm" run sbatch train.sbatch dotnet out/Digits.dll "${options[@]}" --steps 10000 > /dev/null
eventually grep '"step":1000' train.log
eventually watch_finds 4
"$slurm" kill node03
eventually has_results 3 train.log
expect 3 "sbatch train.sbatch: one of four nodes fails" train.log

"$slurm" run mpirun --allow-run-as-root --mca plm_rsh_agent "$slurm at" --host node01:2,node02,node04 \
  dotnet out/Digits.dll "${options[@]}" > mpirun.log 2>&1
expect 4 "mpirun: three hosts" mpirun.log

folder kubernetes
cp -r "$project/src/Dpwa.Cli/bin/Release/net10.0" out/tools
ln -s Dpwa.Cli out/tools/dpwa
"$launchers/runtime-image.sh" mcr.microsoft.com/dotnet/aspnet:10.0 > /dev/null
image --steps 10000
folder compose
podman network create --subnet 10.79.1.0/24 compose_default > /dev/null
# Create the network's bridge with a fixed MAC address, as udev does elsewhere. Otherwise, the address changes whenever a
# container starts or stops, and the name server is unreachable for seconds.
ip link add podman1 address 02:00:00:00:00:01 type bridge
ip address add 10.79.1.1/24 dev podman1
ip link set podman1 up
podman-compose up > compose.log 2>&1
expect 4 "Compose: four containers" compose.log

cd "$ISOLATED/work/kubernetes"
if [ -n "${KUBERNETES-}" ]; then
  PATH=$KUBERNETES:$PATH
  KUBECONFIG=$("$launchers/kubernetes.sh")
  export KUBECONFIG
  # There is no registry, so pushing an image brings it to the cluster's only node.
  docker() { if [ "$1" = push ]; then podman save "$2" | ctr --namespace k8s.io images import -; else podman "$@"; fi; }
  tar -C /usr/bin -c catatonit | podman import --quiet --change 'ENTRYPOINT ["/catatonit", "-P"]' - localhost/pause:1 > /dev/null
  docker push localhost/pause:1 > /dev/null
  mkdir -p busybox/bin
  cp /bin/busybox busybox/bin
  for tool in sleep tar sh; do ln -s busybox "busybox/bin/$tool"; done
  tar -C busybox -c bin | podman import --quiet --change 'ENV PATH=/bin' - docker.io/library/busybox:1 > /dev/null
  docker push docker.io/library/busybox:1 > /dev/null
  mkdir volume
  kubectl apply -f - > /dev/null << VOLUME
apiVersion: v1
kind: PersistentVolume
metadata: { name: models }
spec: { capacity: { storage: 1Gi }, accessModes: [ReadWriteMany], hostPath: { path: "$PWD/volume" } }
VOLUME

  # The commands of the page, word by word.
  page() { "$project/tests/block.sh" docs/guides/kubernetes.md sh "$1"; }
  image --steps 15000 --save '/models/{name}'
  eval "$(page 'kubectl apply -f job.yaml')" > job.log
  all_run() { eval "$(page 'kubectl exec' | grep exec) --timeout 60" | grep "4 of 4 workers running"; }
  eventually all_run
  # A pod that starts again from the beginning is recognized by its report of step 500, so the run must have passed that step.
  has_passed_500() { kubectl logs --selector job-name=training --tail -1 | grep -c '"step":1000,' | grep -x 4; }
  eventually has_passed_500
  # The others would read the share of the deleted pod, and on a busy machine be done before the new one has started.
  pid_of() { for pid in $(pgrep -f '^[^ ]*dotnet Digits.dll'); do ! grep -qsxz "DPWA_NAME=$1" "/proc/$pid/environ" || echo "$pid"; done; }
  is_replaced() { pid_of training-0 | grep -vx "$deleted"; }
  deleted=$(pid_of training-0)
  mapfile -t others < <(pid_of 'training-[1-3]')
  kill -STOP "${others[@]}"
  kubectl delete --wait=false "$(kubectl get pods --selector batch.kubernetes.io/job-completion-index=0 --output name)" > /dev/null
  eventually is_replaced
  kill -CONT "${others[@]}"
  kubectl wait --for condition=complete --timeout 5m job/training > /dev/null
  kubectl logs --selector job-name=training --tail -1 --prefix > job.log
  grep -q 'pod/training-0.*"step"' job.log
  if grep 'pod/training-0.*"step":500,' job.log; then echo "The new pod has not continued from the model of another one."; exit 1; fi
  eval "$(page 'kubectl cp')" > /dev/null
  [ "$(find models -type f | wc -l)" = 4 ]
  expect 4 "Kubernetes: job.yaml, one pod is replaced" job.log
else
  echo "Skipped: Kubernetes, because its programs must be installed with micromamba from conda-forge"
fi
