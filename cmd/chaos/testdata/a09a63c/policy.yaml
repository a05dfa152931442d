format: unibus-policy/2
name: mine
require: [foreign-data]
min_self_tests: 10
build_kind: membershipd
