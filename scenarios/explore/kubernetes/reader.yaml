# A pod that mounts the findings for an hour, so that 'kubectl cp' can download them. That command needs a running
# container with tar, which the chaos image does not have. docs/explore.md has the commands.
apiVersion: v1
kind: Pod
metadata:
  name: chaos-reader
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1 # sleep ignores SIGTERM as process 1
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001 # the user of the chaos image, who owns the files
    runAsGroup: 10001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: reader
      image: docker.io/library/busybox:1.37
      command: [sleep, "3600"]
      resources:
        requests: { cpu: 100m, memory: 64Mi }
        limits: { memory: 64Mi }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: findings, mountPath: /findings, readOnly: true }
  volumes:
    - name: findings
      persistentVolumeClaim: { claimName: chaos-findings }
