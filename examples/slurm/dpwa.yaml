# No list of workers is needed, because each worker gets its rank and the addresses of its peers from Slurm.
cluster_key: { file: cluster.key }    # created by 'dpwa cert --cluster-key cluster.key'
