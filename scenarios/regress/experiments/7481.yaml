# One of the two replicas of a stream is down. Other nodes have room, but nats-server never moves a
# replica by itself: writes stop until an operator removes the peer.
cluster: {server: v2.12.3}
streams: [{name: BOOKS, subjects: [book.>], replicas: 2}]
load: [{do: publish, to: BOOKS}]
faults:
  - {fault: add-node, target: n4}
  - {fault: stop, target: follower of BOOKS, label: gone}
  - {fault: wait, for: 30s}
  - {fault: peer-remove, target: gone}
  - {fault: heal, target: gone}
