# Explores for an hour in eight pods. Needs Kubernetes 1.29, and a volume that all pods can write.
#
#   sed s/VERSION/1.2.3/ job.yaml | kubectl apply -f -
#   chaos merge --out findings VOLUME/shard-*     when all pods have ended
#
# A pod with findings fails, and the others go on. Change --seed for the next search.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: chaos-findings
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests: { storage: 1Gi }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: chaos-explore
spec:
  completionMode: Indexed
  completions: 8 # as in --shard
  parallelism: 8
  backoffLimitPerIndex: 0
  podFailurePolicy: # a pod that is evicted exits with 3, and starts again
    rules:
      - action: FailIndex # unless it has findings: a second start would replace their list
        onExitCodes: { operator: In, values: [1] }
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
          image: ghcr.io/unibus/chaos:VERSION
          args:
            - explore
            - --for=1h
            - --seed=1
            - --procs=2
            - --shard=/8
            - --out=/findings/shard-$(JOB_COMPLETION_INDEX)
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
