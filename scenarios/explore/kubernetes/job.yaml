# Runs 'chaos explore' for an hour in eight pods. It needs Kubernetes 1.29 and the volume of claim.yaml.
# docs/explore.md has the commands, which replace the placeholders for the image and the seed.
#
# The seed is part of the Job's name and of its output directory. Each search therefore gets a new Job, and two
# searches never write to the same files.
apiVersion: batch/v1
kind: Job
metadata:
  name: chaos-explore-SEED
spec:
  completionMode: Indexed
  completions: 8 # must equal the number in --shard
  parallelism: 8
  backoffLimitPerIndex: 0 # a shard that fails is not retried, and the other shards continue
  podFailurePolicy:
    rules:
      # Exit code 1 means findings. Never restart such a shard: that would overwrite its list of findings.
      - action: FailIndex
        onExitCodes: { operator: In, values: [1] }
      # Restart a shard that was evicted before it found anything.
      - action: Ignore
        onPodConditions: [{ type: DisruptionTarget }]
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: explore
          image: IMAGE
          args:
            - explore
            - --for=1h
            - --seed=SEED
            - --procs=2
            - --shard=/8
            - --out=/findings/SEED/shard-$(JOB_COMPLETION_INDEX)
          resources:
            requests: { cpu: "2", memory: 4Gi }
            limits: { memory: 4Gi }
          env:
            - { name: GOMEMLIMIT, value: 2GiB } # the simulated machines need the rest
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: cache, mountPath: /data }
            - { name: findings, mountPath: /findings }
      volumes:
        - name: cache
          emptyDir: {}
        - name: findings
          persistentVolumeClaim: { claimName: chaos-findings }
