#!/bin/sh
# Prints the version to link into membershipd: RELEASE-dev+DIGEST of its sources, or the number of a release.
# Git, documents, tests and the harness do not change it, so the binary keeps the digest that its proofs name.
#
#   version.sh -release 1.2.0    records these sources as that release
#   version.sh -tag v1.2.0       fails unless they are that release
set -eu
CDPATH='' cd "$(dirname "$0")/../.."
GOFLAGS='' GOOS='' GOARCH='' GOWORK=off CGO_ENABLED=0 \
	go run -trimpath -buildvcs=false ./sut/internal/sources/version "$@"
