# An experiment: a NATS cluster, its clients, the faults to inject and the checks that must pass.
# Run it with 'chaos run chaos.yaml'. Every key is optional, and 'chaos init --schema' lists them all.

cluster:
  size: 3
  server: v2.15.3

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

# Test clients generate load and detect lost messages. 'chaos list --workloads' explains these workloads:
#   publish key-value work-queue append purges objects consumers mirror rescale recreate core limits
#   large-objects fill ordered-consumer watch key-removal refusals interest priority-groups schedule
#   request consume jetstream
load:
  - {do: publish, to: CHAOS, clients: 6}
  - {do: key-value, to: chaos-kv}

# Your application: a Compose project, or programs that read NATS_URL. chaos records and checks its NATS traffic.
# app:
#   run: ./app.sh
#   restart: on-failure
# To detect lost or repeated work, state which result each input message must lead to:
# follows: [{each: orders.new, leads_to: invoices.new, by: order_id}]

# The faults to inject; see 'chaos list --faults'. Slow or lossy networks need Docker or the simulation.
# The list can also contain these operator actions:
#   edit-stream delete-stream recreate-stream purge delete-message move-stream backup-stream
#   restore-stream create-consumer edit-consumer pause-consumer delete-consumer step-down add-node
#   peer-remove push-account lame-duck reload upgrade rollout
faults:
  - {fault: kill, target: leader of CHAOS, for: 5s}
  - {fault: pause, target: random, for: 10s}
  - {fault: restart, target: all, for: 1s}

checks:
  lost_messages: 0
  longest_write_gap: 25s
  recovery: 60s
  # failed_publishes: 0
