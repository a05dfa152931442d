format: unibus-policy/2
name: mine
require: [dataplane-kill, lone-node-n1, quorum-loss]
allow_backends: [simulation]
min_self_tests: 200
build_kind: membershipd
bounds:
  - {scenario: quorum-loss, claim: writes-return-2, figure: longest_gap_s, max: 8}
