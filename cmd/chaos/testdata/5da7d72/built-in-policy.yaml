# The built-in policy of `chaos gate`: what must be shown of a membershipd before it is deployed.
# Print it with `chaos gate --print-policy`, change a copy, and give that with --policy.
#
# A proof counts for a requirement when it verifies, matches scenario and variant, is young enough, comes from an allowed backend
# and, where a subject is pinned, speaks of that binary. All proofs that count must hold: a second run does not make a first one good.
format: unibus-policy/1
name: deploy

# Each requirement: a scenario's name, or the name of its family (then every proof of the family that is given must hold, and one
# must be there).
#   scenario  required
#   variant   what it ran against when that is not the subject itself ("nats-server" also matches "nats-server@v2.15.2")
#   claims    "all", or a list of claim ids
#   have      with "all": ids that must be among them, so that a scenario that lost a claim does not pass as before
require:
  # Each node alone, on an empty store and after the cluster had run; and the meta leader left alone.
  - {scenario: lone-node-n1, claims: all, have: &lone [never-ready-empty, two-fresh-never-ready, never-ready-after-run, never-ready-left, no-ack-left, stream-intact, converged]}
  - {scenario: lone-node-n2, claims: all, have: *lone}
  - {scenario: lone-node-n3, claims: all, have: *lone}
  - {scenario: lone-node-leader, claims: all, have: [never-ready-alone, no-ack-left, stream-intact]}
  - {scenario: quorum-loss, claims: all, have: [stream-intact, kv-linearizable, copies-agree, converged, health-truth, faults-in-force]}
  - {scenario: node-kill, claims: all, have: [stream-intact, kv-linearizable, copies-agree, converged, write-gap, faults-in-force]}
  # One replica loses the control plane (its checks must fail, for that), and three do not.
  - {scenario: r1-spof, claims: all, have: [r1-available, r1-durable, unusable-is-said, faults-in-force]}
  - {scenario: r1-to-r3, claims: all, have: [scales-under-load, available-without-holder, control-durable, faults-in-force]}
  - {scenario: dataplane-kill, claims: all, have: [kill-follower, kill-leader, kill-leader-core-moved, stream-intact, pull-consumer, ordered-consumer, kv-watcher, faults-in-force]}
  - {scenario: dataplane-pause, claims: all, have: [pause-follower, pause-leader, pause-leader-core-moved, stream-intact, pull-consumer, ordered-consumer, kv-watcher, faults-in-force]}
  - {scenario: cold-start, claims: all, have: [converged, stream-intact, kv-durable, copies-agree]}

# The controls show that the harness can tell good from bad. Each must have fired: failed, and for the reason named in its proof.
controls:
  required:
    # nats-server's own /healthz says 200 again on a node that was left alone.
    - {scenario: lone-node-control, variant: nats-server, claims: [never-ready-alone]}
    # A fault that was not injected must be judged not in force.
    - {scenario: noop-faults, claims: all}
  # Damaged copies of the recorded histories that the checkers caught, over all required proofs.
  min_mutations: 10

# The program that the proofs must be about.
subject_kind: membershipd

# Optional: the sha256 of the binary that the proofs must speak of (or --subject). Without it they must at least agree on one.
# subject: sha256:0000000000000000000000000000000000000000000000000000000000000000

# Older proofs do not count (Go duration).
max_age: 168h

# Where proofs may have been made.
allow_backends: [docker, process]

# Optional bounds on figures; a missing figure is inconclusive, and so is a time over its bound in a run with several clusters at once.
# bounds:
#   - {scenario: quorum-loss, claim: writes-return, figure: first_ok_s, max: 20}
