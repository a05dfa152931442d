# A service on a leaf node may publish only to inboxes. A gateway puts a prefix before a new inbox,
# and on 2.11.2 the leaf node takes that for a forbidden subject.
cluster:
  server: v2.11.2
  name: east
  size: 1
  gateways: [{name: west}]
  leafs: [{name: shop, hub: west, config: 6894-leaf.conf}]
  config: 6894.conf
load: [{do: request, to: price, from: east, responds_at: shop, new_inbox: true}]
