# Streams with many small blocks, for membershipd's fast start and scrub:
#   chaos explore -f bit-rot.yaml --faults damage,stop,kill --faults-for 15s
cluster:
  server: membershipd

# With this max_bytes a block has 32 kB. A server that starts reads the duplicate window at once.
streams:
  - {name: EAGER, subjects: [eager.>], replicas: 3, max_bytes: 127000}
  - {name: LAZY, subjects: [lazy.>], replicas: 3, max_bytes: 127000, duplicate_window: 100ms}

load:
  - {do: fill, to: EAGER, messages: 25, size: 4000}
  - {do: fill, to: LAZY, messages: 25, size: 4000}
  - {do: publish, to: LAZY, clients: 1, rate: 20, size: 1000}

faults:
  - {fault: damage, target: random, stream: EAGER, graceful: true, for: 5s}
