# What does this cluster survive? Run it: chaos run chaos.yaml
# Everything is optional. All keys: chaos init --schema

{{if .Cluster}}{{.Cluster}}{{else -}}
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
{{- end}}

{{if .Objects}}{{.Objects}}{{else -}}
# Your streams and consumers, as the nats command exports them, or with settings of the API:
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

# Test clients notice every lost message. 'chaos list --workloads' explains what they can do:
{{comment .Workloads}}
{{if .Load}}{{.Load}}{{else -}}
load:
  - {do: publish, to: CHAOS, clients: 6}
  - {do: key-value, to: chaos-kv}
{{- end}}

# Your application is judged by its traffic: a Compose project, or programs that read NATS_URL.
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
# Say what must follow what, and lost or repeated work is found too:
# follows: [{each: orders.new, leads_to: invoices.new, by: order_id}]

# 'chaos list --faults' explains them. Slow or lossy networks need Docker or the simulation.
# What operators do stands in the same list:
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
  unjudged: [{{.}}]  # tools, which need have no work
{{- end}}
{{- if or .App .AppStart}}
  app_start: {{or .AppStart "60s"}}  # until the application connects; any: no check
  app_recovery: 60s  # until it works again after the last fault; any: no check
{{- end}}
