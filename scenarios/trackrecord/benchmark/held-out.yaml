# The held-out part of the benchmark. Do not read it while you tune exploration.

- pull: 6851
  class: divergence
  what: A stream's only replica still acts as the leader after it lost the election of a scale-up.
  has: v2.11.1
  fixed: v2.11.3
  signatures:
    - name: '.*-(not-converged|replicas-differ|wrong-state)'
      facts: ['leaders-differ']
      features: ['scale|move|peer|replicas']

- pull: 8431
  class: loss
  what: A filtered source of a work queue removes messages outside its filter.
  has: v2.14.0
  fixed: v2.15.3
  signatures:
    - name: '.*-(acked-missing|sequence-gap|stream-reset|stream-lost|stream-gone)|.*-never-fired'
      text: ['workqueue']
      features: ['source']

- pull: 7787
  class: loss
  what: After a kill, a block with only tombstones makes messages of a stream with many blocks
    unreadable.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*-(acked-missing|wrong-message)'
      text: ['\[[^\]]*file']
      steps: ['kill|crash|power-failure|torn-write']
      features: ['delete_msg|purge', '^blocks$']

- pull: 7908
  class: divergence
  what: A snapshot of the meta group holds an old state of a consumer, which a restart applies
    again.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*-(acked-redelivered|consumer-rewound|consumer-diverged)'
      steps: ['kill|crash|power-failure|torn-write|stop|restart']
      features: ['scale']

- pull: 8043
  class: stall
  what: An unreplicated mirror stops at a message id that its origin has stored twice.
  has: v2.12.1
  fixed: v2.12.8
  signatures:
    - name: '.*-(copy-stalled|copy-skipped)'
      text: ['\[R1[^\]]*mirror']

- pull: 7655
  class: divergence
  what: A replica does not remove a message while it writes a backup of the stream.
  has: v2.12.1
  fixed: v2.12.3
  signatures:
    - name: '.*-(not-converged|replicas-differ|wrong-state)|.*-(not-removed|over-limit)'
      text: ['\[R[2-5], file']
      features: ['snapshot|backup|restore']
    - name: '.*-(not-converged|replicas-differ)'
      facts: ['lacks-.*']
      features: ['snapshot|backup|restore']

- pull: 7819
  class: stall
  what: After an unpin, no waiting client gets the pin until another message arrives.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*-(consumer-stalled|not-delivered)'
      text: ['pinned']

- pull: 8142
  class: divergence
  what: A leaf node keeps its own meta log when it joins the meta group of its hub.
  has: v2.14.0
  fixed: v2.14.1
  signatures:
    - name: 'raft-rules-(entries-differ|commit-lost)'
      facts: ['meta-group']
      features: ['topology leaf']

- pull: 8389
  class: stall
  what: A replicated stream commits a message that is too large for the file store, and cannot
    apply it.
  has: v2.14.0
  fixed: v2.14.4
  signatures:
    - name: '.*'
      errors: ['(?i)message too large']

- pull: 7905
  class: loss
  what: A restart deletes a consumer whose assignment has an older state than its store.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*'
      errors: ['old update ignored']

- pull: 8242
  class: loss
  what: Appending to an ack subject overwrites other fields, and corrupts the protocol between
    servers.
  has: v2.14.0
  fixed: v2.14.2
  signatures:
    - name: '.*'
      errors: ['(?i)parser? error|processRoutedMsgArgs|processLeafMsgArgs|Bad or Missing Size']
