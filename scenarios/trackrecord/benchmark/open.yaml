# The open part of the benchmark. ../benchmark.go says how the bugs were picked.

- pull: 6727
  class: wrong quorum
  what: A consumer's Raft group keeps a server that an operator has removed.
  has: v2.11.1
  fixed: v2.11.2
  signatures:
    - name: '.*-members-differ'
      facts: ['consumer-group']

- pull: 6753
  class: loss
  what: A file stream with a first sequence of its own is empty after a restart.
  has: v2.11.1
  fixed: v2.11.2
  signatures:
    - name: '.*-(acked-missing|sequence-gap|stream-reset|stream-lost|stream-gone)'
      text: ['\[[^\]]*first_seq']

- pull: 8491
  class: loss
  what: A refused request to create a consumer destroys the state of the one with that name.
  has: v2.14.0
  fixed: v2.15.3
  signatures:
    - name: '.*-(consumer-(lost|gone|rewound|diverged)|acked-redelivered)'
      features: ['invalid|collisions|max_consumers']

- pull: 7594
  class: loss
  what: The periodic sync drops writes that a paused replica had not flushed.
  has: v2.12.1
  fixed: v2.12.3
  signatures:
    - name: '.*-(acked-missing|sequence-gap|stream-reset|stream-lost|stream-gone)|.*-replicas-differ'
      steps: ['pause']
      features: ['periodic-sync']

- pull: 7202
  class: crash
  what: The meta leader panics when a consumer gets more replicas than its stream has peers.
  has: v2.11.1
  fixed: v2.11.15
  signatures:
    - name: '.*-panicked'
      text: ['jsClusteredConsumerRequest']

- pull: 7708
  class: crash
  what: Two consumers that are created at once on a work queue crash the server in a map.
  has: v2.12.1
  fixed: v2.12.4
  signatures:
    - name: '.*-panicked'
      text: ['partitionUnique']

- pull: 7816
  class: stall
  what: The file store keeps locks on some errors, and truncates a compressed block with a wrong
    checksum.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*-panicked'
      text: ['msgFromBuf']
    - name: '.*-(acked-missing|sequence-gap|stream-reset|stream-lost|stream-gone)|.*-replica-damaged'
      text: ['compress|s2']
      errors: ['(?i)checksum']

- pull: 6717
  class: loss
  what: A publish that was refused for its TTL makes the next one with its id a duplicate.
  has: v2.11.1
  fixed: v2.11.2
  signatures:
    - name: '.*-wrong-duplicate'
      features: ['ttl|invalid']

- pull: 7622
  class: loss
  what: The body of a retained MQTT message is corrupted in a cluster.
  has: v2.12.1
  fixed: v2.12.3
  signatures:
    - name: '.*'
      text: ['(?i)retained']
      features: ['mqtt']

- pull: 7025
  class: divergence
  what: A replica that was removed while it caught up comes back.
  has: v2.11.1
  fixed: v2.11.6
  signatures:
    - name: '.*-(not-converged|replicas-differ|wrong-state)'
      facts: ['replica-left-over']
      features: ['scale|move|peer|replicas']

- pull: 7795
  class: stall
  what: An overflow request with two thresholds is served only when both are reached.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*-(consumer-stalled|not-delivered)'
      text: ['overflow']

- pull: 7956
  class: wrong quorum
  what: A candidate that is killed keeps the vote of the term before in its new term.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: 'raft-rules-(two-votes|two-leaders)'
      steps: ['kill|crash|power-failure|torn-write']

- pull: 8321
  class: loss
  what: A node applies the last entry of an installed snapshot again, and then resets its Raft
    log.
  has: v2.14.0
  fixed: v2.14.3
  signatures:
    - name: '.*'
      errors: ['Resetting WAL state', 'Got an error loading \d+ index']
    - name: '.*-assertion-failed'
      text: ['WAL truncate lost commits']

- pull: 7697
  class: crash
  what: A read panics when a compaction drops the cache of its block.
  has: v2.12.1
  fixed: v2.12.4
  signatures:
    - name: '.*-panicked'
      text: ['cacheLookup']

- pull: 8366
  class: loss
  what: The key of an encrypted block is not synced, so a power failure makes the block
    unreadable.
  has: v2.14.0
  fixed: v2.14.4
  signatures:
    - name: '.*-(acked-missing|sequence-gap|stream-reset|stream-lost|stream-gone)|.*-(not-converged|out-of-bounds|stalled)'
      steps: ['power.failure']
      features: ['^(aes|chacha)$']
      errors: ['(?i)key|decrypt|cipher|encrypt']

- pull: 8370
  class: divergence
  what: A goroutine of an earlier term proposes entries after its node became the leader again.
  has: v2.14.0
  fixed: v2.14.4
  signatures:
    - name: '.*-assertion-failed'
      text: ['last sequence mismatch']
      steps: ['step-down|isolate|partition|pause']

- pull: 7632
  class: wrong quorum
  what: A partition while a peer is added leaves two majorities.
  has: v2.12.1
  fixed: v2.12.3
  signatures:
    - name: 'raft-rules-(two-leaders|two-membership-changes|commit-without-quorum|elected-without-quorum)'
      steps: ['partition|isolate|cut-']
      features: ['scale|move|peer|replicas|spare|first-start']

- pull: 7095
  class: divergence
  what: A follower resets its whole Raft log where it should truncate it to its snapshot.
  has: v2.11.6
  fixed: v2.11.8
  signatures:
    - name: 'raft-rules-(commit-lost|leader-lacks-commit)|.*-assertion-failed|.*-(not-converged|replicas-differ|wrong-state)'
      errors: ['Resetting WAL state']

- pull: 6732
  class: divergence
  what: A follower that resets a stream while a meta snapshot arrives runs two Raft nodes for it.
  has: v2.11.1
  fixed: v2.11.2
  signatures:
    - name: '.*'
      errors: ['cluster node skew']
    - name: '.*-assertion-failed'
      text: ['(?i)node skew']

- pull: 8314
  class: loss
  what: A consumer with a back-off is deleted as inactive while its messages still wait for acks.
  has: v2.14.0
  fixed: v2.14.3
  signatures:
    - name: '.*-consumer-(lost|gone)'
      text: ['back_?off', 'inactive']

- pull: 7676
  class: loss
  what: A kill during a purge resets the stream to sequence 0.
  has: v2.12.1
  fixed: v2.14.0
  signatures:
    - name: '.*-(stream-reset|sequence-reused|sequence-order|wrong-sequence)'
      steps: ['kill|crash|power-failure|torn-write']
      features: ['purge']

- pull: 7880
  class: loss
  what: A restart does not recover a stream, because it counts the account's reservations wrongly.
  has: v2.12.1
  fixed: v2.12.7
  signatures:
    - name: '.*'
      errors: ['Error recreating stream.*insufficient storage']
