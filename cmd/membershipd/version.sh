#!/bin/sh
# Prints the version to link into membershipd: RELEASE-dev+COMMIT, with the last commit that changed its sources.
# Commits to documents, tests or the harness keep the version, so the same sources give the same binary.
# Its digest then still matches the proofs that were made of it. A tagged commit has the number of its tag.
set -eu
cd "$(dirname "$0")/../.."
dev=$(cat cmd/internal/buildinfo/release.txt)-dev
# The source that an installed chaos unpacks has no history, but may lie within another repository.
git cat-file -e HEAD:./go.mod 2>/dev/null || { echo "$dev"; exit; }
packages=$(GOOS=linux CGO_ENABLED=0 go list -deps -f '{{with .Module}}{{if .Main}}{{$.ImportPath}}{{end}}{{end}}' ./cmd/membershipd)
set -- go.mod go.sum 'sut/internal/pins/v*' ':(exclude,glob)**/*_test.go' ':(exclude,glob)**/*.md' ':(exclude,glob)**/*.sh'
for p in $packages; do set -- "$@" ":(glob)${p#*/*/*/}/*"; done
commit=$(git log -1 --abbrev=12 --format=%h -- "$@")
changed=$(git status --porcelain -- "$@")
if [ -z "$changed" ] && tag=$(git describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null); then
	echo "${tag#v}"
else
	echo "$dev+$commit${changed:+-dirty}"
fi
