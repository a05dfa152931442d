# What does this cluster survive? Run it: chaos run chaos.yaml
# Everything is optional. All keys: chaos init --schema

cluster:
  size: 3
  server: v2.15.3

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

# Test clients notice every lost message. 'chaos list --workloads' explains what they can do:
#   publish key-value work-queue append purges objects consumers mirror rescale recreate core limits
#   large-objects fill ordered-consumer watch key-removal refusals interest priority-groups schedule
#   request consume jetstream
load:
  - {do: publish, to: CHAOS, clients: 6}
  - {do: key-value, to: chaos-kv}

# Your application is judged by its traffic: a Compose project, or programs that read NATS_URL.
# app:
#   run: ./app.sh
#   restart: on-failure
# Say what must follow what, and lost or repeated work is found too:
# follows: [{each: orders.new, leads_to: invoices.new, by: order_id}]

# 'chaos list --faults' explains them. Slow or lossy networks need Docker or the simulation.
# What operators do stands in the same list:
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
