# nats-server forgets the resources of a peer with its last route, for up to ten seconds. A node that is
# removed in that time is not replaced, then or later. Most seeds show it.
name: peer-not-replaced
cluster: {size: 4, config: nats.conf}
faults:
  - {fault: reset-connections, target: meta leader, for: 1500ms, then: 1500ms}
  - {fault: peer-remove, target: follower of CHAOS}
