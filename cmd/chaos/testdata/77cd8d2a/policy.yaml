format: unibus-policy/2
name: mine
require: [dataplane-kill]
allow_backends: [docker]
build_kind: membershipd
