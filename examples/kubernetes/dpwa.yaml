# No list of workers is needed, because each worker gets its rank and the addresses of its peers from Kubernetes.
cluster_key: { environment: DPWA_CLUSTER_KEY }    # job.yaml sets it from the Secret
