# What is known about the findings in this directory, and about the bugs that membershipd shares with nats-server.
# The tables of docs/known-bugs.md are generated from this file and from sut/internal/serverbugs/bugs.yaml:
#
#     go test ./scenarios/regress -run KnownBugsPage -update
#
# The texts are Markdown. A cause is "traced" through the traffic or the source code, "inferred" from operations and
# logs, or "unknown". Causes and the grouping of findings are model-labelled.

# Bugs of nats-server or nats.go that can still lose data in membershipd. The name is a bug in bugs.yaml or an open
# finding. The workaround, if there is one, prevents the other cases of the bug.
remaining: []

# Failures of membershipd that are not confirmed as fixed, one for each file in open/.
open:

- name: block-forgotten
  what: A replica's files hold two messages out of order. The stream's contents are correct.
  cause: inferred
  why: >-
    At startup the server forgot an emptied block, and all other messages expired. The daemon now removes such block
    files, but no test shows that this prevents the failure.

- name: empty-leader
  what: A consumer with memory storage elects a leader whose Raft log is empty.
  cause: unknown
  why: &passes Ten later runs passed, which is too few to rule out a rare failure.

- name: files-differ
  what: The replicas' files of a stream with `max_bytes` begin at different sequences.
  cause: unknown
  why: The failure resembles `limit-forgotten`, which has a workaround.

- name: founding-entry-lost
  what: >-
    In the first two seconds of a new cluster, a pause and a partition give the meta group a leader that lacks the
    second Raft entry.
  cause: unknown
  why: The failure did not recur in 20 runs.

- name: interest-healed
  what: A replica of an interest stream lacks three messages until it is resynced.
  cause: inferred
  why: >-
    The replica missed one step of a consumer update, and only the replica comparison repairs that. To replay the
    file, you need a build that panics after each resync.

- name: memory-move-stuck
  what: A consumer with memory storage and one replica has no leader, and two nodes stay unhealthy.
  cause: inferred
  why: >-
    The consumer was moving, and its old node crashed while adding the new node. The new node has the longer Raft log
    but cannot campaign yet. The daemon now drops such a log, but no test shows that this prevents the failure.

- name: paced-read-back
  what: The harness's final read of all streams times out, although the cluster responds.
  cause: inferred
  why: Many consumers with replay policy `original` each replay a two-minute pause.

- name: paced-too-soon
  what: A consumer with replay policy `original` and a backoff redelivers immediately.
  cause: unknown
  why: The failure resembles `paced-redelivery`.

- name: pending-low
  what: "`num_pending` is 0 while a message is waiting. The consumer still delivers the message."
  cause: inferred
  why: >-
    The consumer leader was elected while its stream was replaying two deletions. The daemon recounts in most such
    cases.

- name: queue-leftovers
  what: One replica of a sealed work queue keeps jobs that another replica has removed.
  cause: unknown
  why: The replica comparison removes such jobs later.

- name: redelivered-count
  what: "After a filter update, a consumer with ack policy `all` reports a `num_redelivered` above `num_ack_pending`."
  cause: unknown

- name: redelivery-late
  what: After an election, a consumer redelivers some messages minutes late.
  cause: inferred
  why: >-
    Replicas record a message's timestamp as its delivery time. nats-server's `checkPending` then postpones all overdue
    messages by the age of the oldest.

- name: removed-and-restarted
  what: >-
    A memory stream loses a message and reuses its sequence, after one replica that had the message was removed and the
    other was restarted.
  cause: traced
  why: >-
    The third replica was partitioned, so no server could have kept the message. This is a false positive: the checker
    does not count a removed replica as a lost copy.

- name: reset-in-scale
  what: "The server resets a replica of a work queue with `discard: new` after the work queue was scaled."
  cause: unknown
  why: *passes

- name: slow-settings
  what: A node reports ready while control API writes time out for six seconds. Streams still accept writes.
  cause: inferred
  why: >-
    One node is down, and another needs up to a second for each fsync. The readiness probe may take 3.5 s, but a
    control API request only 2 s.

- name: stored-twice
  what: An interest stream stores the same message ID twice after it was scaled.
  cause: unknown
  why: *passes

# Failures of plain nats-server 2.15.3 whose cause is unknown, one for each file in untraced/. A file stands for all
# findings with the same symptom, options and faults. Add a file only if no row here and no known bug fits the failure.
# Each was also tried eight times on membershipd, where no run lost data or stalled. Eight runs are too few to rule out
# a rare failure.
untraced:

- {name: interest-lost, harm: loss, what: An interest stream loses a message after a consumer change and a kill.}
- {name: mirror-lost, harm: loss, what: A mirror with `max_msgs_per_subject` loses a message that it had stored.}
- {name: purge-crash, harm: loss, what: A single server lacks a message after a filtered purge and a crash.}
- {name: purge-power, harm: loss, what: One replica with `max_bytes` lacks a message after purges and a power failure.}
- {name: sequence-reused, harm: loss, what: An unreplicated stream with periodic syncs uses sequence 1 twice.}
- {name: object-missing, harm: loss, what: A read misses an object after the object's stream has moved.}
- {name: counter-short, harm: loss, what: A counter stays below the sum of its sources after failed fsyncs.}
- {name: schedule-lost, harm: loss, what: A memory stream drops a schedule without firing it.}
- {name: ephemeral-skips, harm: loss, what: An ephemeral consumer misses messages of a stream with TTLs and `max_bytes`.}
- {name: floor-passes, harm: loss, what: A consumer's ack floor passes an unacknowledged message after scaling.}
- name: paced-floor
  harm: loss
  what: Without any fault, the ack floor covers a message that replay policy `original` is still delaying.

- {name: stop-leaderless, harm: stall, what: A stream elects no leader after clean stops of servers with a storage limit.}
- {name: torn-leaderless, harm: stall, what: A compressed stream with sources has no healthy replica after a torn write.}
- {name: restore-leaderless, harm: stall, what: "A restored stream elects no leader, or a replica never catches up."}
- name: scale-leaderless
  harm: stall
  what: A stream configured with one replica keeps a second replica after a kill, and may elect no leader.
- {name: memory-removed, harm: stall, what: A memory replica stays unhealthy after a node was removed.}
- name: consumer-leaderless
  harm: stall
  what: With periodic syncs, a consumer's Raft group stays unhealthy after a crash.
- {name: consumer-unassigned, harm: stall, what: A consumer's assignment fails after the disk was full.}
- name: consumer-unreachable
  harm: stall
  what: A consumer with one replica does not respond after a move and the removal of a node.
- {name: no-redelivery, harm: stall, what: A consumer waits for two acks and does not redeliver the messages.}
- {name: replica-not-replaced, harm: stall, what: A stream is left with two of three replicas after a node was removed.}
- {name: replica-over-quota, harm: stall, what: A new replica fails at the account's storage limit and is never retried.}

- name: failed-write-counted
  harm: wrong result
  what: >-
    A single server counts the sequence of a failed write, and reuses that sequence after a restart. The checker
    reports this as a loss.
- {name: ttl-differs, harm: wrong result, what: The replicas of a stream with TTLs differ after one was offline.}
- name: discard-differs
  harm: wrong result
  what: "With `discard: new`, a replica holds more messages than its limit allows, or than its peers hold."
- name: acked-stays
  harm: wrong result
  what: Replicas of an interest stream or a work queue keep acknowledged messages after a partition.
- {name: acked-stays-alone, harm: wrong result, what: A single server keeps acknowledged messages after lame duck mode.}
- {name: acks-differ, harm: wrong result, what: A consumer's replicas disagree about an ack after a crash.}
- {name: reset-differs, harm: wrong result, what: A consumer's replicas disagree after the consumer was reset.}
- {name: restore-differs, harm: wrong result, what: One replica of a restored consumer with memory storage stays empty.}
- name: condition-outdated
  harm: wrong result
  what: A work queue accepts an expected sequence that the subject no longer has.
- {name: stored-twice, harm: wrong result, what: A restarted server forgets a message ID within the duplicate window.}
- {name: not-selected, harm: wrong result, what: A `last_per_subject` consumer gets an older message after a torn write.}
- {name: queue-shared, harm: wrong result, what: An update turns a stream with overlapping consumers into a work queue.}
- {name: members-differ, harm: wrong result, what: A new leader counts fewer members than its Raft log has.}
- {name: empty-block, harm: wrong result, what: A power failure leaves an empty block file.}
- {name: flush-loop, harm: wrong result, what: A deleted stream leaks a goroutine in `flushLoop`.}

# Failures of old nats-server releases that are not in bugs.yaml. Each has either a file NAME.json in this directory or,
# if it is too rare for a test, the flags of 'chaos explore --sut nats-server@VERSION' that found it. The files did not
# fail when they were replayed on nats-server 2.14.9 or 2.15.2.
older:

- name: rescale-kill
  release: 2.12.15
  what: A sequence is acknowledged twice, or messages are lost, when a node dies while a stream is being scaled.
- name: snapshot-unsynced
  release: 2.10.22
  what: >-
    Raft logs and snapshots are not synced, even with `sync_interval: always`. A power failure deletes streams or makes
    replicas diverge.
- name: stale-entries
  release: 2.10.22
  what: >-
    A deposed leader keeps entries that were never committed, because its catch-up does not compare terms. A mirror then
    copies those entries.
- flags: --workloads work-queue --faults isolate --faults-for 15s
  release: 2.12.15
  what: A job that is acknowledged while its stream has no leader stays in the stream, on some or all replicas.
- flags: --stages first-start --faults kill
  release: 2.12.15
  what: Two nodes stay unhealthy if the first meta leader dies before adding the third node, which then becomes leader.
- flags: --workloads kv,stream --faults kill
  release: 2.10.29
  what: >-
    A watcher or an ordered consumer receives messages twice, because a lagging replica lowers the start sequence of the
    recreated consumer.
- flags: --workloads kv --stages restarted
  release: 2.10.22
  what: A bucket's last write is stored twice after all nodes were killed.
- flags: --workloads rescale --faults kill,slow-fsync
  release: 2.10.22
  what: A node whose stream is behind its Raft snapshot finds no leader, and resets the stream in a busy loop.

# Additions to the rows of bugs.yaml, by bug ID. "shared" marks a bug that membershipd has too and that loses no data.
# "documented" marks behaviour that NATS documents.
notes:
  3272: {documented: true}
  5644: {text: Some runs also fail on 2.10.29 and 2.11.17.}
  7481: {documented: true}
  7564: {documented: true}
  7567: {documented: true}
  8036: {documented: true}
  8630: {documented: true, text: No error says why.}
  ack-disk-full: {text: No test checks membershipd for this bug.}
  async-metadata: {cause: inferred}
  condition-disk-full: {cause: inferred}
  deleted-twice: {cause: inferred, shared: true}
  early-redelivery: {cause: traced, shared: true}
  emptied-store: {cause: inferred}
  expected-id: {text: "`Nats-Expected-Last-Sequence` is safe."}
  kill-unsynced: {cause: traced}
  lame-duck: {documented: true}
  gateway-reply: {cause: traced}
  last-deleted: {cause: traced}
  memory-leaderless: {cause: inferred}
  mirror-reads: {text: "On membershipd, a mirror answers only [if you ask for it](clients.md#reads)."}
  orphan-consumers: {cause: traced, shared: true, text: An interest stream keeps that consumer's messages meanwhile.}
  paced-redelivery: {text: A rate limit has the same effect.}
  pending-replayed: {cause: inferred}
  placement:
    text: >-
      A node that is removed during that time is
      [never replaced](../scenarios/regress/testdata/peer-not-replaced/chaos.yaml).
  power-hole: {cause: inferred}
  queue-bounce: {cause: traced, shared: true}
  recreated-consumer: {cause: inferred}
  redelivered-stays: {cause: inferred}
  restore-first-chunk: {cause: traced, shared: true, text: Send the chunk again.}
  restore-stalled: {cause: traced}
  rollup:
    documented: true
    text: "Set `allow_rollup_hdrs: false`. membershipd allows it only to administrators."
  scaled: {text: Restarting the stream's first node can be enough.}
  schedule-crash: {cause: inferred}
  stale-reads: {documented: true, text: "On membershipd, [the leader answers](clients.md#reads)."}
  stream-loops: {cause: traced, shared: true}
