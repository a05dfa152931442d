# The built-in policy of `chaos gate`: what a build must have passed before it is deployed.
# Print it with `chaos gate --print-policy`, edit a copy, and use that with --policy.
#
# Whatever the policy says, all bundles must verify and be of one run, one harness and one build, and
# every scenario that the run planned must have passed.
format: unibus-policy/2
name: deploy

# Scenarios, or families of scenarios, that the run must include. See `chaos list`.
require:
  - lone-node
  - quorum-loss
  - node-kill
  - cold-start
  - dataplane-failover
  - r1-spof
  - partition
  - power-failure
  - disk-fault
  - damaged-data
  - acl
  - user-add
  - rolling-upgrade
  # A negative control: a fault that was not injected must be measured as absent.
  - noop-faults

# The run must also include every scenario that its chaos runs by default. Runs up to 0.5.0 do not
# record those, and need only the list above.
require_defaults: true

# And every scenario of fixed bugs that its chaos has for the build. To reject a run outside a clone,
# which has no Go tests, or one without your own files, add regressions-tests or own-regressions above.
require_regressions: true

# rolling-upgrade and cost must have used the last release or --previous. Without git's history, the
# present source stands in for that release, and the gate accepts such a run only if this is false.
# require_real_upgrade: false

# Optional, and only for `chaos nightly --policy`: the night must explore against an earlier build.
# require_night_baseline: true

# Planned scenarios that this machine may lack support for. Others that were not run stop the gate.
# With regressions-tests here, a binary that the clone does not give needs no Go tests.
allow_not_run: []

# Corrupted copies of the recorded histories that the checkers must have detected, in all scenarios.
min_self_tests: 100

# The program under test.
build_kind: membershipd

# Optional: the sha256 of the binary under test (or --build FILE).
# build: sha256:0000000000000000000000000000000000000000000000000000000000000000

# Older runs do not count (Go duration).
max_age: 168h

# Where the run may have taken place.
allow_backends: [docker, process]

# Optional bounds on figures of claims. A time above its bound is inconclusive where several clusters
# shared the machine.
# bounds:
#   - {scenario: quorum-loss, claim: writes-return, figure: first_ok_s, max: 20}

# Optional: known increases in the scenario cost. A figure may be ratio times the earlier one, plus margin.
# accept_costs:
#   - {work: publish-r3, figure: allocations, ratio: 1.5, why: each message gets a checksum}
