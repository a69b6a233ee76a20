#!/usr/bin/env bash
# A real Slurm cluster with a login node and four compute nodes. Each node is a network namespace with its own host name
# and address.
#
#   slurm.sh start
#   slurm.sh run srun -n 4 hostname     runs a command on the login node
#   slurm.sh at node02 hostname         runs a command on a compute node, as ssh does
#   slurm.sh kill node03                kills a compute node with all its processes, like a power failure
#
# Run this script inside isolated.sh, which also stops the cluster. Needs Debian's slurmctld, slurmd, slurm-client,
# munge and iproute2.
set -euo pipefail
dir=/run/slurm-cluster
nodes=(node01 node02 node03 node04)
export SLURM_CONF=$dir/slurm.conf

# on NODE COMMAND...: replaces this shell with a command that has the network, host name and /etc/hosts of a node.
on() {
  exec nsenter --net="/run/netns/$1" unshare --uts --mount --propagation private \
    sh -c 'mount --bind "$1" /etc/hosts && hostname "$2" && shift 2 && exec "$@"' sh "$dir/hosts" "$@"
}

# service NODE COMMAND...: starts a command on a node in the background.
service() { (on "$@") >> "$dir/$1.log" 2>&1 < /dev/null & }

configure() {
  mkdir -p "$dir/state"
  cat > "$SLURM_CONF" << CONF
ClusterName=test
SlurmctldHost=login
SlurmUser=root
AuthInfo=socket=$dir/munge.socket,cred_expire=15
StateSaveLocation=$dir/state
SlurmdSpoolDir=$dir/spool-%n
SlurmctldPidFile=$dir/slurmctld.pid
SlurmdPidFile=$dir/%n.pid
ProctrackType=proctrack/linuxproc
SchedulerParameters=sched_interval=2,batch_sched_delay=0
SlurmdTimeout=15
KillWait=5
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
# The examples ask for four CPUs, which this machine may not have.
SlurmdParameters=config_overrides
NodeName=node[01-04] CPUs=4
PartitionName=main Nodes=ALL Default=YES
PartitionName=urgent Nodes=ALL PriorityTier=2
CONF
  echo "CgroupPlugin=cgroup/v1" > "$dir/cgroup.conf"      # slurmd requires this file, but nothing uses it
  (umask 077 && head -c 128 /dev/urandom > "$dir/munge.key")
}

# Creates a bridge on the login node, and a virtual cable from each compute node to it.
connect() {
  local i node
  printf '%s\n' "127.0.0.1 localhost" "10.77.0.1 login" > "$dir/hosts"
  for node in login "${nodes[@]}"; do
    ip netns add "$node"
    ip -n "$node" link set lo up
  done
  ip -n login link add bridge type bridge
  ip -n login address add 10.77.0.1/24 dev bridge
  ip -n login link set bridge up
  for i in "${!nodes[@]}"; do
    node=${nodes[i]}
    echo "10.77.0.1$i $node" >> "$dir/hosts"
    ip -n login link add "$node" type veth peer name eth0 netns "$node"
    ip -n login link set "$node" master bridge up
    ip -n "$node" address add "10.77.0.1$i/24" dev eth0
    ip -n "$node" link set eth0 up
  done
}

start() {
  local node
  configure
  connect
  service login munged --foreground --force --key-file="$dir/munge.key" --socket="$dir/munge.socket" \
    --pid-file="$dir/munged.pid" --log-file="$dir/munged.log" --seed-file="$dir/munge.seed"
  service login slurmctld -D
  for node in "${nodes[@]}"; do service "$node" slurmd -D -N "$node"; done
  for _ in $(seq 300); do
    [ "$(on login sinfo -h -p main -t idle -o %D 2> /dev/null)" != 4 ] || return 0
    sleep 0.2
  done
  tail -n 5 "$dir"/*.log
  return 1
}

case ${1:-} in
  start) start ;;
  run) shift; on login "$@" ;;
  at) node=$2; shift 2; on "$node" sh -c "$*" ;;
  kill) ip -n "$2" link set eth0 down; ip netns pids "$2" | xargs kill -KILL ;;
  *) sed -n '2,9s/^# \{0,1\}//p' "$0"; exit 2 ;;
esac
