# What does this cluster survive? Run it: chaos run -f chaos.yaml
# Everything is optional but 'faults'. All keys: chaos init --schema

cluster:
  server: v2.15.3  # a release (v2.15.3), a commit, a program, or a folder with a fork
  size: 3  # nodes: 1, 3 or 5
  # config: nats.conf  # yours; addresses, routes, names, certificates and the store are replaced

# Your streams and consumers, as the nats command exports them, or in short:
#   nats stream info ORDERS --json > orders.json
#   nats consumer info ORDERS billing --json > billing.json
# streams:
#   - orders.json
#   - {name: EVENTS, subjects: [events.>], replicas: 3}
# consumers: [billing.json]

# Test clients write to streams of their own, and notice every lost message.
load:
  - {do: publish, to: CHAOS, clients: 6, rate: 10}
  - {do: key-value, to: chaos-kv}

# Your application runs beside the cluster, with NATS_URL set. It may print what it does:
#   {"op": "store order", "ok": true}
#   {"claim": "every order has one invoice", "ok": false, "why": "order 17 has two"}
# app:
#   run: ./app.sh
#   restart: on-failure
#   health: http://127.0.0.1:8080/healthz

# 'chaos list --faults' explains them. Slow or lossy networks need Docker or the simulation.
faults:
  - {fault: kill, target: leader of CHAOS, for: 5s}
  - {fault: pause, target: random, for: 10s}
  - {fault: restart, target: all, for: 1s}

checks:
  lost_messages: 0
  longest_write_gap: 25s
  recovery: 60s
