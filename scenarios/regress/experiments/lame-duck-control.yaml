# lame-duck.yaml without the restarts.
cluster: {server: v2.12.3}
streams: [{name: VISITS, subjects: [visit.>]}]
load: [{do: publish, to: VISITS, clients: 1, rate: 100}]
checks: {failed_publishes: 0}
