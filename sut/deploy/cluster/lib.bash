# shellcheck shell=bash
# Functions that the scripts of this folder share: reading nodes.env, and running commands on hosts.
# Source this file; do not run it.

die() {
	printf '%s: %s\n' "${0##*/}" "$*" >&2
	exit 1
}

usage_error() {
	printf '%s: %s\nSee %s --help.\n' "${0##*/}" "$*" "${0##*/}" >&2
	exit 2
}

# not_empty OPTION VALUE: a variable that is not set must not pass for the absence of this option.
not_empty() { [[ -n $2 ]] || usage_error "$1 is empty: give it a value, or leave it out"; }

say() { printf '%s\n' "$*"; }

# need PROGRAM...: exits unless all of them are installed on this machine.
need() {
	local p
	for p in "$@"; do
		command -v "$p" >/dev/null 2>&1 || die "this machine has no program '$p': install it first"
	done
}

# Where things are on a host.
# shellcheck disable=SC2034 # the scripts use them
readonly service=membershipd.service prefix=/opt/unibus config=/etc/unibus state=/var/lib/unibus
readonly loopback_env=$config/loopback-only.env # exists while a restore keeps the node on loopback
# shellcheck source=old-unit.sh
source "$(dirname "${BASH_SOURCE[0]}")/old-unit.sh"

# SETTING holds the settings of nodes.env. The other arrays have one entry per node.
declare -A SETTING=()
NODE_NAMES=()
declare -A NODE_ADDRESS=() NODE_SSH=() NODE_ROUTE=()

readonly name_form='^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$'
readonly host_form='^[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?$'
readonly ipv4_form='^[0-9]{1,3}(\.[0-9]{1,3}){3}$'
readonly ssh_form='^([A-Za-z0-9_][A-Za-z0-9_.-]*@)?[A-Za-z0-9][A-Za-z0-9.-]*$'
readonly setting_form='^(export[[:space:]]+)?([A-Z_]+)[[:space:]]*=[[:space:]]*(.*)$'
readonly max_nodes_file=$((1 << 20))

# plain_text FILE: prints a file as UTF-8 with Unix line ends, however its editor saved it.
plain_text() {
	local encoding=
	case $(od -An -tx1 -N2 <"$1" | tr -d ' \n') in
	fffe | ??00) encoding=UTF-16LE ;;
	feff | 00??) encoding=UTF-16BE ;;
	esac
	if [[ -n $encoding ]]; then iconv -f "$encoding" -t UTF-8; else cat; fi <"$1" |
		LC_ALL=C sed $'s/^\xef\xbb\xbf//; s/\xc2\xa0/ /g; s/\r*$//' | LC_ALL=C tr '\r\0' '\n?'
}

# read_nodes FILE: reads nodes.env as data, never as shell code, and checks every value.
read_nodes() {
	local file=$1 text line key value n=0 LC_ALL=C
	[[ -f $file && -r $file ]] || die "cannot read $file"
	(($(wc -c <"$file") <= max_nodes_file)) || die "$file is larger than the limit of 1 MiB"
	text=$(plain_text "$file") || die "cannot read $file as text: save it as UTF-8"
	while read -r line; do
		n=$((n + 1))
		((${#line} <= 16384)) || die "$file:$n: the line is longer than the limit of 16 KiB"
		line=${line%%#*}
		line=${line%"${line##*[![:space:]]}"}
		[[ -n $line ]] || continue
		[[ ! $line =~ [\<][^\>]*[\>] ]] || die "$file still has the placeholder ${BASH_REMATCH[0]}: fill it in"
		if [[ $line =~ ^NODE[[:space:]] ]]; then
			read_node "$file:$n" "${line#NODE}"
			continue
		fi
		[[ $line =~ $setting_form ]] || die "$file:$n: want NAME=value or a NODE line"
		key=${BASH_REMATCH[2]} value=${BASH_REMATCH[3]}
		if [[ $value == \"*\" || $value == \'*\' ]]; then value=${value:1:${#value}-2}; fi
		[[ $value =~ ^[A-Za-z0-9._:,/-]*$ || $key == OIDC_ROLES && $value =~ ^[A-Za-z0-9._:,/@\ -]*$ ]] ||
			die "$file:$n: want NAME=value; $key takes only letters, digits and ._:,/- in straight quotes or none"
		case $key in
		CLUSTER_NAME | ROUTE_NETWORK | CLIENT_PORT | ROUTE_PORT | HTTP_PORT | HTTP_BIND | MONITOR_PORT) ;;
		SCRUB_RATE | SCRUB_INTERVAL) ;;
		LEAFNODE_PORT | FIRST_SITE | OIDC_ISSUER | OIDC_AUDIENCE | OIDC_CLAIM | OIDC_ROLES | OIDC_GROUPS | OIDC_CLIENTS) ;;
		CLIENT_NAMES | REPLICAS | SYNC | MAX_STORE | BACKUP_NODE | BACKUP_KEEP | BACKUP_RECIPIENT) ;;
		*) die "$file:$n: unknown setting $key" ;;
		esac
		[[ -z ${SETTING[$key]+set} ]] || die "$file:$n: $key is set twice"
		SETTING[$key]=$value
	done <<<"$text"
	check_settings "$file"
}

read_node() {
	local where=$1 name address ssh route extra
	read -r name address ssh route extra <<<"$2"
	[[ -n $ssh && -z $extra ]] || die "$where: want NODE name address ssh-target [route-address]"
	[[ $name =~ $name_form ]] || die "$where: '$name' is not a valid node name"
	[[ $address =~ $host_form ]] || die "$where: '$address' is neither a host name nor an IPv4 address"
	[[ $ssh =~ $ssh_form ]] || die "$where: '$ssh' does not have the form user@host"
	route=${route:-$address}
	[[ $route =~ $host_form ]] || die "$where: '$route' is neither a host name nor an IPv4 address"
	local other
	for other in "${NODE_NAMES[@]+"${NODE_NAMES[@]}"}"; do
		[[ $other != "$name" ]] || die "$where: $name is listed twice"
		[[ ${NODE_ROUTE[$other]} != "$route" ]] || die "$where: $other already has the route address $route"
	done
	NODE_NAMES+=("$name")
	NODE_ADDRESS[$name]=$address NODE_SSH[$name]=$ssh NODE_ROUTE[$name]=$route
}

check_settings() {
	local file=$1 key value
	for key in CLUSTER_NAME ROUTE_NETWORK CLIENT_PORT ROUTE_PORT HTTP_PORT HTTP_BIND REPLICAS SYNC MAX_STORE; do
		[[ -n ${SETTING[$key]:-} ]] || die "$file: $key is missing"
	done
	[[ ${SETTING[CLUSTER_NAME]} =~ $name_form ]] ||
		die "$file: CLUSTER_NAME '${SETTING[CLUSTER_NAME]}' is not a valid name"
	for key in CLIENT_PORT ROUTE_PORT HTTP_PORT MONITOR_PORT LEAFNODE_PORT; do
		value=${SETTING[$key]:-}
		if [[ $key =~ ^(MONITOR|LEAFNODE)_PORT$ && -z $value ]]; then continue; fi
		if ! [[ $value =~ ^[1-9][0-9]{0,4}$ ]] || ((value > 65535)); then
			die "$file: $key '$value' is not a port"
		fi
	done
	for value in $(client_names); do
		[[ $value =~ $host_form ]] || die "$file: CLIENT_NAMES: '$value' is neither a host name nor an IPv4 address"
	done
	[[ ${SETTING[ROUTE_NETWORK]} =~ ^(private|public)$ ]] || die "$file: ROUTE_NETWORK must be private or public"
	[[ ${SETTING[HTTP_BIND]} =~ ^(loopback|node)$ ]] || die "$file: HTTP_BIND must be loopback or node"
	[[ ${SETTING[REPLICAS]} =~ ^(1|3|5)$ ]] || die "$file: REPLICAS must be 1, 3 or 5"
	((${#NODE_NAMES[@]} >= 3)) || die "$file lists ${#NODE_NAMES[@]} nodes: a cluster has at least 3"
	((SETTING[REPLICAS] <= ${#NODE_NAMES[@]})) ||
		die "$file: REPLICAS=${SETTING[REPLICAS]} needs as many nodes"
	[[ ${SETTING[OIDC_ISSUER]:-} =~ ^(https://.+)?$ ]] || die "$file: OIDC_ISSUER is not a URL with https"
	[[ -z ${SETTING[OIDC_ISSUER]:-} || -n ${SETTING[OIDC_AUDIENCE]:-} ]] ||
		die "$file: OIDC_ISSUER needs OIDC_AUDIENCE"
	value=${SETTING[FIRST_SITE]:-}
	[[ $value =~ ^([A-Za-z0-9.-]+:[0-9]+(,|$))*$ && $value != *, ]] ||
		die "$file: FIRST_SITE '$value' is not a list such as a.example.com:7422,b.example.com:7422"
	for value in $(backup_nodes); do
		[[ -n ${NODE_SSH[$value]+set} ]] || die "$file: BACKUP_NODE '$value' is none of ${NODE_NAMES[*]}"
	done
	[[ ${SETTING[BACKUP_KEEP]:=7} =~ ^[1-9][0-9]{0,3}$ ]] ||
		die "$file: BACKUP_KEEP '${SETTING[BACKUP_KEEP]}' is not a number of backups"
	[[ ${SETTING[BACKUP_RECIPIENT]:-} =~ ^(age1[a-z0-9]+)?$ ]] ||
		die "$file: BACKUP_RECIPIENT is not a public key of age: age-keygen -y prints it"
	[[ ${SETTING[ROUTE_NETWORK]} == private ]] || return 0
	local name
	for name in "${NODE_NAMES[@]}"; do
		private_address "${NODE_ROUTE[$name]}" ||
			die "$file: ROUTE_NETWORK is private, but ${NODE_ROUTE[$name]} of $name is not a private address"
	done
}

# backup_nodes: prints the nodes that make nightly backups, one per line. If BACKUP_NODE has only one
# name, the next node of the list is added, so that one dead disk cannot take a store and all backups.
# The name "none" stands for no node, as in BACKUP_NODE=n1,none.
backup_nodes() {
	local names=${SETTING[BACKUP_NODE]:-} name i count=${#NODE_NAMES[@]}
	for name in ${names//,/ }; do
		if [[ $name != none || -n ${NODE_SSH[none]+set} ]]; then say "$name"; fi
	done
	for i in "${!NODE_NAMES[@]}"; do
		if [[ ${NODE_NAMES[i]} == "$names" ]]; then say "${NODE_NAMES[(i + 1) % count]}"; fi
	done
}

# client_names: prints the names and addresses that all nodes share, separated by blanks.
client_names() {
	local names=${SETTING[CLIENT_NAMES]:-}
	printf '%s' "${names//,/ }"
}

# certificate_names NODE KIND: prints the names and addresses that the node's certificate must have.
# KIND is route or client.
certificate_names() {
	local names="$1 ${NODE_ADDRESS[$1]} ${NODE_ROUTE[$1]}" n seen=' '
	if [[ $2 == client ]]; then names+=" localhost 127.0.0.1 $(client_names)"; fi
	for n in $names; do
		[[ $seen == *" $n "* ]] || seen+="$n "
	done
	printf '%s' "${seen# }"
}

# names_missing FILE NODE KIND: prints those that the certificate in FILE lacks.
names_missing() {
	local n names
	names=$(openssl x509 -in "$1" -noout -ext subjectAltName | tail -n 1),
	for n in $(certificate_names "$2" "$3"); do
		[[ $names == *":$n,"* ]] || printf '%s ' "$n"
	done
}

# private_address ADDRESS: succeeds for RFC 1918, RFC 6598 and loopback addresses.
private_address() {
	[[ $1 =~ $ipv4_form ]] || return 1
	local a b
	IFS=. read -r a b _ <<<"$1"
	((a == 10 || a == 127 || (a == 172 && b >= 16 && b <= 31) || (a == 192 && b == 168) ||
		(a == 100 && b >= 64 && b <= 127)))
}

# choose_nodes [NODE...]: sets CHOSEN to the nodes named, or to all of them.
CHOSEN=()
choose_nodes() {
	local n
	CHOSEN=()
	if (($# == 0)); then
		CHOSEN=("${NODE_NAMES[@]}")
		return
	fi
	for n in "$@"; do
		[[ -n ${NODE_SSH[$n]+set} ]] || die "unknown node '$n': the list has ${NODE_NAMES[*]}"
		[[ " ${CHOSEN[*]} " == *" $n "* ]] || CHOSEN+=("$n")
	done
}

# ssh_to NODE COMMAND: --ssh-config sets SSH_CONFIG.
SSH_CONFIG=
ssh_to() {
	local node=$1
	shift
	ssh ${SSH_CONFIG:+-F "$SSH_CONFIG"} -o BatchMode=yes -o ConnectTimeout=10 \
		-o ServerAliveInterval=5 -o ServerAliveCountMax=3 "${NODE_SSH[$node]}" "$@"
}

# as_root NODE COMMAND: prints the command line that runs COMMAND as root. COMMAND has no single
# quotes.
as_root() {
	if [[ ${NODE_SSH[$1]} == root@* ]]; then
		printf '%s' "$2"
	else
		printf "sudo -n sh -c '%s'" "$2"
	fi
}

# remote NODE <SCRIPT: runs a bash script as root on the node, in strict mode.
remote() {
	local node=$1
	{
		printf 'set -euo pipefail\n'
		cat
	} | ssh_to "$node" "$(as_root "$node" "bash -s")"
}

# change NODE WHAT <SCRIPT: runs the script like remote. Without --yes it only prints the script.
# The script can use the variables that find_unit sets.
YES=
change() {
	local node=$1 what=$2 script
	script=$(cat)
	if [[ $script =~ \$(unit|secrets) ]]; then script=$(find_unit)$'\n'$script; fi
	if [[ -n $YES ]]; then
		say "[$node] $what"
		remote "$node" <<<"$script" # a bare return here would hide the status inside of a trap
	else
		printf '[%s] would %s; as root on %s:\n' "$node" "$what" "${NODE_SSH[$node]}"
		printf '%s\n' "$script" | sed 's/^/    | /'
	fi
}

# on_each FUNCTION NODE...: calls "FUNCTION NODE" for all nodes at once, and waits for all.
# FAILED lists the nodes for which it failed. Without --yes the nodes come one after the other.
FAILED=()
on_each() {
	local call=$1 node i=0
	local -a pids=()
	shift
	FAILED=()
	for node in "$@"; do
		if [[ -z $YES ]]; then
			"$call" "$node" || FAILED+=("$node")
			continue
		fi
		"$call" "$node" &
		pids+=($!)
	done
	for node in ${YES:+"$@"}; do
		wait "${pids[i]}" || FAILED+=("$node")
		i=$((i + 1))
	done
	((${#FAILED[@]} == 0))
}

# without LIST NODE...: prints the nodes that are not in the list.
without() {
	local list=" $1 " node
	shift
	for node in "$@"; do [[ $list == *" $node "* ]] || say "$node"; done
}

# answers NODE: succeeds if the script can run commands as root there.
answers() { change "$1" "check that the host answers" <<<":"; }

# http_host NODE: prints the address on which the node's HTTP endpoints listen.
http_host() {
	if [[ ${SETTING[HTTP_BIND]} == node ]]; then
		printf '%s' "${NODE_ADDRESS[$1]}"
	else
		printf '127.0.0.1'
	fi
}

# http_functions NODE: prints shell code that defines http_get for the node. The host needs only
# bash.
http_functions() {
	cat <<EOF
http_get() { # PATH: prints the body; fails unless the status is 200
	local status line
	{
		exec 9<>/dev/tcp/$(http_host "$1")/${SETTING[HTTP_PORT]} ||
			{ test -e $loopback_env && exec 9<>/dev/tcp/127.0.0.1/${SETTING[HTTP_PORT]}; }
	} 2>/dev/null || return 1
	printf 'GET %s HTTP/1.0\r\n\r\n' "\$1" >&9
	IFS=' ' read -r -t 5 _ status _ <&9 || { exec 9>&-; return 1; }
	while IFS= read -r -t 5 line <&9 && [[ -n \${line%\$'\r'} ]]; do :; done
	timeout 5 cat <&9 || status=0
	exec 9>&-
	[[ \$status == 200 ]]
}
EOF
}

# await_healthy NODE: prints shell code that waits until /healthz of the node answers 200, and shows
# the node's reasons meanwhile. It gives up after WAIT_SECONDS without progress; --wait sets them.
#
# Progress is a reason that the node has not given before, such as more bytes copied, or a smaller
# lag than ever. Ages and totals do not count: they grow while a node is stuck. A figure in GiB
# moves in large steps, and gets ten times as long. Earlier releases show no figures while they
# audit the store, so that counts as progress.
WAIT_SECONDS=
await_healthy() {
	http_functions "$1"
	printf 'node=%s patience=%s\n' "$1" "$WAIT_SECONDS"
	cat <<'EOF'
declare -A least=()
allowed=$patience limit=$((SECONDS + patience)) show=$SECONDS
until why=$(http_get /healthz); do
	why=${why:-no answer from /healthz}
	rest=$why lag=0 lags='([0-9]+)( [a-z]+)? behind'
	while [[ $rest =~ $lags ]]; do
		lag=$((lag + 10#${BASH_REMATCH[1]})) rest=${rest/"${BASH_REMATCH[0]}"/behind}
	done
	rest=$(sed -E 's/([0-9.]+(h|ms?|s))+\b//g; s/ of [0-9.]+ ?([kKMGT]i?)?B?//g' <<<"$rest")
	reason=$(cksum <<<"$rest" | tr ' ' _)
	if ((lag < ${least[$reason]:-lag + 1})); then
		allowed=$patience
		if [[ $rest == *" GiB"* ]]; then allowed=$((10 * patience)); fi
		least[$reason]=$lag limit=$((SECONDS + allowed))
	fi
	case $why in "the store is being audited" | "writing the latest files again"*) limit=$((SECONDS + patience)) ;; esac
	if ((SECONDS > limit)); then
		echo "$node is not healthy: ${why//$'\n'/; } (no progress for $allowed s)" >&2
		exit 1
	fi
	if ((SECONDS >= show)); then
		echo "waiting for $node: ${why//$'\n'/; }"
		show=$((SECONDS + 10))
	fi
	sleep 0.5
done
echo "$node is healthy"
EOF
}

# Stopping nodes. take_down is the only code of the kit that stops a daemon.

# take_down VERB WHAT PREPARE NODE...: asks whether the cluster can spare the nodes, then runs on
# each the shell code that "PREPARE NODE" prints, and "systemctl VERB". It fails with an empty
# TAKEN_DOWN if the cluster cannot spare them, and otherwise like on_each.
TAKEN_DOWN=
take_down() {
	local verb=$1 what=$2 prepare=$3
	shift 3
	TAKEN_DOWN=
	can_spare "$@" || return 1
	# shellcheck disable=SC2034 # the scripts use it
	TAKEN_DOWN=$*
	on_each take_down_one "$@"
}

take_down_one() {
	{
		"$prepare" "$1"
		drop_other_unit
		say "systemctl $verb \$unit"
	} | change "$1" "$what"
}

# can_spare NODE...: succeeds if the nodes may stop now, and otherwise says why not. --force sets
# FORCE, which turns a refusal into a warning.
#
# A healthy node has a whole, current copy of every stream and consumer that is assigned to it. So
# the cluster can spare one node, healthy or not, if all others are healthy.
FORCE=
can_spare() {
	local node code why=''
	local -a running=()
	if (($# == ${#NODE_NAMES[@]})); then
		say "All nodes stop: the cluster serves no clients until they start again."
		return 0
	fi
	for node in "$@"; do
		code=0
		runs "$node" || code=$?
		case $code in
		0) running+=("$node") ;;
		3) say "$node does not run: the cluster loses nothing" ;;
		*) why="$node does not answer" ;;
		esac
	done
	if [[ -z $why ]]; then
		case ${#running[@]} in
		0) return 0 ;;
		1) others_healthy "${running[0]}" || why="${FAILED[*]} must be healthy first" ;;
		*) why="a stream may have its quorum on these nodes" ;;
		esac
	fi
	if [[ -z $why || -n $FORCE ]]; then
		on_each name_dependents "${running[@]}" || why=${why:-"the check of ${FAILED[*]} failed"}
	fi
	[[ -n $why ]] || return 0
	say "The cluster cannot spare $*: $why.${FORCE:+ Going on because of --force.}" >&2
	[[ -n $FORCE ]]
}

# runs NODE: ends with 3 if the daemon does not run.
runs() { change "$1" "check whether the daemon runs" <<<"systemctl is-active --quiet \$unit || exit 3"; }

# others_healthy NODE: succeeds when one look finds all other nodes healthy. It looks again after a
# wait, because a node can fail while another one copies.
others_healthy() {
	local -a others
	local round
	mapfile -t others < <(without "$1" "${NODE_NAMES[@]}")
	for round in {1..10}; do
		on_each vouches "${others[@]}" && return 0
		[[ -z $FORCE && $round != 10 ]] && on_each await_running "${FAILED[@]}" || return 1
	done
}

# vouches NODE: succeeds if the node is healthy. /healthz of earlier releases ignores users'
# streams.
vouches() {
	{
		http_functions "$1"
		cat <<EOF
http_get /healthz >/dev/null
[[ \$(http_get /statusz) == *'"data":'* ]] || old=1
echo "$1 is healthy\${old:+; not checked: its stream replicas, which its version does not report}"
EOF
	} | change "$1" "check whether the node is healthy"
}

await_running() {
	{
		say "systemctl is-active --quiet \$unit || { echo '$1 is stopped' >&2; exit 1; }"
		await_healthy "$1"
	} | change "$1" "wait until the node is healthy"
}

# name_dependents NODE: names the streams and consumers that have no quorum without the node. It
# fails if the cluster has members that nodes.env lacks, because those were not asked.
name_dependents() {
	{
		http_functions "$1"
		printf 'node=%s listed=%s\n' "$1" "${#NODE_NAMES[@]}"
		cat <<'EOF'
status=$(http_get /statusz) || status=
list='"only_here":[[:space:]]*\[(([[:space:],]|"([^"\]|\\.)*")*)\]' size='"cluster_size":[[:space:]]*([0-9]+)'
count='"only_here_count":[[:space:]]*([0-9]+)' unsure='"examined":[[:space:]]*false'
if [[ $status =~ $list && ${BASH_REMATCH[1]} == *\"* ]]; then
	names=$(grep -oE '"([^"\]|\\.)*"' <<<"${BASH_REMATCH[1]}" | sed -E 's/^"(.*)"$/    \1/')
	printf 'unavailable while %s is down:\n%s\n' "$node" "$names"
	shown=$(wc -l <<<"$names")
	if [[ $status =~ $count ]] && ((BASH_REMATCH[1] > shown)); then echo "    and $((BASH_REMATCH[1] - shown)) more"; fi
fi
if [[ $status != *'"data":'* || $status =~ $unsure ]]; then
	echo "not checked: which streams need $node; it does not know them all, or its version does not report them"
fi
if [[ $status =~ $size ]] && ((BASH_REMATCH[1] > listed)); then
	echo "the cluster has ${BASH_REMATCH[1]} nodes and the list has $listed: add the others, or remove them" >&2
	exit 1
fi
EOF
	} | change "$1" "ask what depends on the node"
}
