# A request to an imported service comes from one leaf node, and its answer is awaited at another.
# On 2.12.3 the hub does not pass the answer from one route to the next.
cluster: {server: v2.12.3, config: 8316.conf, account: STORE, leafs: 2}
load:
  - {do: request, to: stock, from: leaf1, answers_at: leaf2, responder: DEPOT}
