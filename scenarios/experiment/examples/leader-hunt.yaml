# The faults of the built-in scenario leader-hunt: the leader of ORDERS is killed, again and again.
name: leader-hunt
cluster:
  config: accounts.conf
load:
  - {do: publish, to: ORDERS, clients: 6, rate: 10, repeat: 0.1}
  - {do: key-value, to: kv-orders, clients: 3, rate: 15}
  - {do: ordered-consumer, to: ORDERS}
  - {do: watch, to: kv-orders}
  - {do: work-queue, to: JOBS, clients: 3, rate: 2}
  - {do: append, to: LEDGER, clients: 3, rate: 3}
faults:
  - {fault: kill, target: leader of ORDERS, for: 500ms, then: 0s, repeat: 4}
