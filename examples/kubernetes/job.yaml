# Runs four workers. If a pod or its node fails, Kubernetes starts a replacement while the other workers keep training.
#
#   kubectl create secret generic training --from-file=cluster.key
#   kubectl apply -f job.yaml
apiVersion: v1
kind: Service
metadata: { name: training }
spec:
  clusterIP: None                       # headless: each pod gets a DNS name, such as training-0.training
  selector: { job-name: training }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: training }
spec:
  accessModes: [ReadWriteMany]          # ReadWriteOnce is enough on a single-node cluster
  resources: { requests: { storage: 1Gi } }
---
apiVersion: batch/v1
kind: Job
metadata: { name: training }
spec:
  completionMode: Indexed
  completions: 4
  parallelism: 4                        # must equal completions, because all workers run at the same time
  backoffLimit: 100                     # the Job fails after this many pod failures
  template:
    spec:
      subdomain: training               # the name of the Service
      restartPolicy: Never
      containers:
        - name: worker
          image: my-training:1
          env:
            - { name: DPWA_WORLD_SIZE, value: "4" }         # must equal completions
            - { name: DPWA_CLUSTER_KEY, valueFrom: { secretKeyRef: { name: training, key: cluster.key } } }
          volumeMounts: [{ name: models, mountPath: /models }]
      volumes: [{ name: models, persistentVolumeClaim: { claimName: training } }]
