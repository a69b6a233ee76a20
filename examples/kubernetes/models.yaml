# Mounts the Job's volume, so that you can copy the model with 'kubectl cp' after the Job has completed.
apiVersion: v1
kind: Pod
metadata: { name: models }
spec:
  terminationGracePeriodSeconds: 0      # 'sleep' ignores SIGTERM, so do not wait for it
  containers:
    - name: models
      image: busybox:1
      command: [sleep, "3600"]
      volumeMounts: [{ name: models, mountPath: /models }]
  volumes: [{ name: models, persistentVolumeClaim: { claimName: training } }]
