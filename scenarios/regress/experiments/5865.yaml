# Publishers name the stream that they expect. On 2.11.2 a mirror with one replica compares that
# header with its own name, and stores nothing.
cluster: {server: v2.11.2}
streams:
  - {name: ORDERS, subjects: [order.>], replicas: 3}
  - {name: BACKUP, mirror: {name: ORDERS}, replicas: 1}
load: [{do: publish, to: ORDERS, headers: {Nats-Expected-Stream: ORDERS}}]
