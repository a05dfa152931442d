# 7481.yaml with three replicas, which keep their quorum.
cluster: {server: v2.12.3}
streams: [{name: BOOKS, subjects: [book.>], replicas: 3}]
load: [{do: publish, to: BOOKS}]
faults:
  - {fault: add-node, target: n4}
  - {fault: stop, target: follower of BOOKS, label: gone}
  - {fault: wait, for: 30s}
  - {fault: peer-remove, target: gone}
  - {fault: heal, target: gone}
