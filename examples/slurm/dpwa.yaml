# No list of workers is needed, because each worker gets its rank and the addresses of its peers from Slurm.
cluster_key: { file: cluster.key }    # created by: (umask 077; openssl rand -hex 32 > cluster.key)
