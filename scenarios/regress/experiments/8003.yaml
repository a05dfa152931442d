# One edit scales a stream up and adds a subject. On 2.12.4 the leader does not subscribe to the new
# subject, and its publishers get no responders.
cluster: {server: v2.12.4}
streams: [{name: ORDERS, subjects: [order.new], replicas: 1}]
load: [{do: publish, to: ORDERS}]
faults:
  - {fault: edit-stream, target: ORDERS, set: {num_replicas: 3, subjects: [order.new, order.paid]}}
