# One node after the other enters lame duck mode. Some publishes fail although a quorum is always
# there: a client must repeat them.
cluster: {server: v2.12.3}
streams: [{name: VISITS, subjects: [visit.>]}]
load: [{do: publish, to: VISITS, clients: 1, rate: 100}]
faults:
  - {fault: lame-duck, target: each}
checks: {failed_publishes: 0}
