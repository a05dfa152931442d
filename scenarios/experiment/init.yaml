# An experiment: a NATS cluster, its clients, the faults to inject and the checks that must pass.
# Run it with 'chaos run chaos.yaml'. Every key is optional, and 'chaos init --schema' lists them all.

{{if .Cluster}}{{.Cluster}}{{else -}}
cluster:
  server: {{.Server}}  # a nats-server release, commit, binary or source folder, or membershipd
  size: 3  # the number of nodes, 1 to 9
{{- if .Config}}
  config: {{.Config}}  # chaos replaces its addresses, routes, names, certificates and store
{{- else}}
  # config: nats.conf  # your configuration; chaos replaces its addresses, routes, names, certificates and store
{{- end}}
  # gateways: [{name: west, size: 3}]  # more clusters, connected by gateways
  # leafs: [{name: edge, domain: edge}]  # leaf nodes; a number also works
  # nodes: {n3: {server: v2.14.3, tags: [ssd]}}
{{- end}}

{{if .Objects}}{{.Objects}}{{else -}}
# Your streams, consumers and buckets. Write their JetStream settings here, or name files exported by the nats CLI:
#   nats stream info ORDERS --json > orders.json
#   nats consumer info ORDERS billing --json > billing.json
# streams:
#   - orders.json
#   - {name: EVENTS, subjects: [events.>], replicas: 3, max_age: 1h}
# consumers:
#   - billing.json
#   - {stream: EVENTS, name: audit, filter_subject: events.login}
# buckets:
#   - {name: sessions, history: 5, ttl: 1h}
{{- end}}

# Test clients generate load and detect lost messages. 'chaos list --workloads' explains these workloads:
{{comment .Workloads}}
{{if .Load}}{{.Load}}{{else -}}
load:
  - {do: publish, to: CHAOS, clients: 6}
  - {do: key-value, to: chaos-kv}
{{- end}}

# Your application: a Compose project, or programs that read NATS_URL. chaos records and checks its NATS traffic.
{{- if .Apps}}
{{.Apps}}
{{- else if .App}}
app:
  run: {{printf "%q" .App}}
  restart: on-failure
{{- else}}
# app:
#   run: ./app.sh
#   restart: on-failure
{{- end}}
# To detect lost or repeated work, state which result each input message must lead to:
# follows: [{each: orders.new, leads_to: invoices.new, by: order_id}]

# The faults to inject; see 'chaos list --faults'. Slow or lossy networks need Docker or the simulation.
# The list can also contain these operator actions:
{{comment .Actions}}
faults:
  - {fault: kill, target: {{with .Stream}}{{printf "leader of %s" . | printf "%q"}}{{else}}leader of CHAOS{{end}}, for: 5s}
  - {fault: pause, target: random, for: 10s}
  - {fault: restart, target: all, for: 1s}

checks:
  lost_messages: 0
  longest_write_gap: 25s
  recovery: 60s
  # failed_publishes: 0
{{- with .Unjudged}}
  unjudged: [{{.}}]  # tools and other programs that are allowed to stay idle
{{- end}}
{{- if or .App .AppStart}}
  app_start: {{or .AppStart "60s"}}  # time limit for the application to connect; 'any' turns the check off
  app_recovery: 60s  # time limit for the application to work again after the last fault
{{- end}}
