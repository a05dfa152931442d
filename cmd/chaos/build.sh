#!/bin/sh
# Runs a 'go build -v', and sums up its list of packages. With empty caches it would be silent for minutes.
echo "building chaos; the first time, that takes a few minutes" >&2
{ "$@" 2>&1; echo "exit $?"; } | {
	packages=0 modules=0
	while IFS= read -r line; do
		case $line in
		"exit "[0-9]*) exit "${line#exit }" ;;
		"go: downloading "*)
			modules=$((modules + 1))
			if [ $modules = 1 ]; then echo "  downloading Go modules"; fi ;;
		*[!a-zA-Z0-9/._~-]*) printf '%s\n' "$line" ;;
		*)
			packages=$((packages + 1))
			if [ $((packages % 100)) = 0 ]; then echo "  compiled $packages packages"; fi ;;
		esac
	done >&2
	exit 1
}
