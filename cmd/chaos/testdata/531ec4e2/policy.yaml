format: unibus-policy/2
name: mine
require: [dataplane-kill]
allow_backends: [process]
build_kind: membershipd
