# The columns of the nightly matrix, and the results that are expected of each.
# Every claim must hold, unless it is listed here by its scenario. An ID may have a *.
#   fails:     a known weakness. The night is also red if no such claim fails: then update this file.
#   may_fail:  the same, where timing decides whether it shows.
#   unjudged:  claims without a verdict, because such a failure ends the run.
# Every scenario must run, unless skip_on lists it for the platform, which is GOOS/GOARCH.
# No fault of the family everyday may cost clearly more than on the build that 'beside' names, unless a trade says so.

# It embeds the server that this chaos was built with: under 'make nightly' the newest, as in the packages.
- build: membershipd
  full: true
  gate: true
  failover_rounds: 128 # of 'chaos compare' with the baseline
  beside: nats-server@v2.15.4
  trades: # five nodes have 42 clients
    # nats-server elects after 4 to 9 s, so by chance it rides this pause out. The counts are the calls of its 5 s.
    - {fault: pause-5s, figure: failed_calls, up_to: 225, why: &replaced calls that wait at a replaced leader get no answer}
    - {fault: pause-5s, figure: once_failed_calls, up_to: 50, why: *replaced}
    - {fault: pause-5s, figure: pipeline_failed_calls, up_to: 100, why: *replaced}
    - {fault: pause-5s, figure: once_longest_wait_s, up_to: 45, why: &moved these workers follow a new leader after 30 s}
    - {fault: short-disk, figure: once_longest_wait_s, up_to: 45, why: *moved}
    - {fault: short-disk, figure: disconnects, up_to: 42, why: &out a node that steps out sends its clients to the others}
    - {fault: short-disk, figure: longest_wait_s, up_to: 35, why: its watchers and workers must first miss heartbeats}
    - {fault: full-disk, figure: disconnects, up_to: 42, why: *out}
  skip_on:
    # Clock faults work on amd64 only.
    "*/arm64": [clock-jump, clock-strobe, clock-drift, clock-age, clock-running, every-fault]
    # Power and disk faults, limits, and hosts with systemd need chaos and the engine on one Linux kernel.
    "darwin/*": [power-failure, power-failure-control, power-failure-one, power-failure-one-control, user-add-power,
      restart-power, disk-full, disk-short, disk-eio, slow-disk, lying-fsync, oom, descriptors, threads, every-fault,
      rebuild-in-turn, deploy-rehearsal, deploy-upgrade, everyday-three, everyday-five, power-failure-groups]

# The server of go.mod, which plain 'go build' embeds, and which make falls back to without the newer Go.
- build: membershipd+v2.15.3
  skip_on:
    "darwin/*": [power-failure, power-failure-control, power-failure-groups, disk-full, rebuild-in-turn]

- &release
  build: nats-server@v2.15.3
  also: [operations, topologies]
  skip_on: &skip-on {"darwin/*": [disk-full]}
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
    growth: &placement [recovery, replicas-agree]
  unjudged: &unjudged
    disk-full: [stream-intact, kv-durable, enough-traffic, all-steps-ran]
    partition: &later-phases ["*-majority-serves", "*-minority-*", faults-in-force, all-steps-ran]
    partition-one-way: *later-phases

- <<: *release
  build: nats-server@v2.15.4
  also: [operations, topologies, everyday]
  skip_on: {"darwin/*": [disk-full, everyday-three, everyday-five]}
  may_fail:
    <<: *may-fail
    growth: *placement
    # The bug chunks-reordered, if an election meets an upload.
    everyday-three: [objects-intact]
    everyday-five: [objects-intact]

# The default scenarios but everyday-short, and rolling-upgrade, which begins with a later release than this one.
- build: nats-server@v2.12.1
  only: [noop-faults, lone-node-leader, quorum-loss, node-kill, dataplane-kill, dataplane-pause, cold-start,
    graceful-stop, leader-hunt, partition, partition-bridge, partition-one-way, flapping-link, disk-full, cert-rotation]
  skip_on: *skip-on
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
