# The volume on which searches keep their findings. Create it once; deleting it deletes the findings.
# Its storage class must support ReadWriteMany, and user 10001 must be able to write to it.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: chaos-findings
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests: { storage: 1Gi }
