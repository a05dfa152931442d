# What does this cluster survive? Run it: chaos run chaos.yaml
# Everything is optional. All keys: chaos init --schema

cluster:
  server: {{.Server}}  # a release, a commit, a program, a folder with a fork, or membershipd
  size: 3  # nodes: 1 to 9
{{- if .Config}}
  config: {{.Config}}  # addresses, routes, names, certificates and the store are replaced
{{- else}}
  # config: nats.conf  # yours; addresses, routes, names, certificates and the store are replaced
{{- end}}
  # gateways: [{name: west, size: 3}]  # further clusters
  # leafs: [{name: edge, domain: edge}]  # or their number
  # nodes: {n3: {server: v2.14.3, tags: [ssd]}}

# Your streams and consumers, as the nats command exports them, or with settings of the API:
#   nats stream info ORDERS --json > orders.json
#   nats consumer info ORDERS billing --json > billing.json
# streams:
#   - orders.json
#   - {name: EVENTS, subjects: [events.>], replicas: 3, max_age: 1h}
# consumers:
#   - billing.json
#   - {stream: EVENTS, name: audit, filter_subject: events.login}

# Test clients notice every lost message. 'chaos list --workloads' explains what they can do:
{{comment .Workloads}}
load:
  - {do: publish, to: CHAOS, clients: 6, rate: 10}
  - {do: key-value, to: chaos-kv}

# Your application runs beside the cluster, with NATS_URL set. It must connect before the first
# fault, and work again after the last. It may print what it does:
#   {"op": "store order", "ok": true}
#   {"claim": "every order has one invoice", "ok": false, "why": "order 17 has two"}
{{- if .App}}
app:
  run: {{printf "%q" .App}}
  restart: on-failure
{{- else}}
# app:
#   run: ./app.sh
#   restart: on-failure
{{- end}}
#   health: http://127.0.0.1:8080/healthz

# 'chaos list --faults' explains them. Slow or lossy networks need Docker or the simulation.
# What operators do stands in the same list:
{{comment .Actions}}
faults:
  - {fault: kill, target: leader of CHAOS, for: 5s}
  - {fault: pause, target: random, for: 10s}
  - {fault: restart, target: all, for: 1s}

checks:
  lost_messages: 0
  longest_write_gap: 25s
  recovery: 60s
  # failed_publishes: 0
{{- if .App}}
  app_start: 60s  # until the application connects; any: no check
  app_recovery: 60s  # until it works again after the last fault; any: no check
{{- end}}
