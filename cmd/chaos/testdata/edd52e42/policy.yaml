format: unibus-policy/2
name: mine
require: [dataplane-kill]
allow_backends: [simulation]
build_kind: membershipd
