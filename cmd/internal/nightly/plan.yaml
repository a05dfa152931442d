# The columns of the nightly matrix, and the results that are expected of each.
# Every claim must hold, unless it is listed here by its scenario. An ID may have a *.
#   fails:     a known weakness. The night is also red if no such claim fails: then update this file.
#   may_fail:  the same, where timing decides whether it shows.
#   unjudged:  claims without a verdict, because such a failure ends the run.
- build: membershipd
  full: true
  gate: true

- &release
  build: nats-server@v2.15.3
  also: [operations, topologies]
  fails: &fails
    lone-node-leader: [never-ready-alone] # /healthz stays 200 without peers
    disk-full: [converged] # the node does not return when its disk has room again
  may_fail:
    <<: &may-fail
      disk-full: [replicas-agree]
      # The bug catch-up: an isolated leader stays behind, and so does an ordered consumer on that node.
      partition: &catch-up [converged, replicas-agree, ordered-consumer]
      partition-one-way: *catch-up
    # The bug placement: a node that is removed soon after routes broke is never replaced.
    growth: [recovery, replicas-agree]
  unjudged: &unjudged
    disk-full: [stream-intact, kv-durable, enough-traffic, all-steps-ran]
    partition: &later-phases ["*-majority-serves", "*-minority-*", faults-in-force, all-steps-ran]
    partition-one-way: *later-phases

- <<: *release
  build: nats-server@v2.15.4

# The default scenarios but rolling-upgrade, which begins with a later release than this one.
- build: nats-server@v2.12.1
  only: [noop-faults, lone-node-leader, quorum-loss, node-kill, dataplane-kill, dataplane-pause, cold-start,
    graceful-stop, leader-hunt, partition, partition-bridge, partition-one-way, flapping-link, disk-full, cert-rotation]
  fails: *fails
  may_fail:
    <<: *may-fail
    # Also the bug healthz-alone, if the meta leader is cut off: this release takes a group without a leader for healthy.
    partition: &alone [converged, replicas-agree, ordered-consumer, "*-minority-not-ready"]
    partition-one-way: *alone
    quorum-loss: [no-false-ready] # for the same reason it is ready before its streams have leaders
    dataplane-pause: [converged] # /healthz of the thawed node misses an ephemeral consumer
    # The consumer's leader forwards the removal of a job, and the cut loses that. Done jobs stay for two minutes.
    partition-bridge: [converged]
  unjudged:
    <<: *unjudged
    dataplane-pause: ["pause-leader-*", faults-in-force, all-steps-ran]
    partition-bridge: [all-steps-ran]
