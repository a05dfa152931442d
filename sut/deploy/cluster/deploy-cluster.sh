#!/usr/bin/env bash
# Installs and operates a cluster of membershipd over ssh. A dry run unless --yes is given.
set -euo pipefail
umask 077
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=lib.bash
source "$here/lib.bash"

usage() {
	cat <<'EOF'
Usage: deploy-cluster.sh ACTION --nodes FILE [OPTION...] [NODE...]

Acts on the nodes named, or on all. Without --yes it only prints the commands that it would run.

Actions:
  status    show whether each node runs, is ready and is healthy; changes nothing, needs no --yes
  install   copy binary, unit, settings and keys to the hosts; does not start the daemon
  start     start the nodes together and wait until they are healthy; a new cluster needs all its nodes
  stop      stop one node, or all nodes together
  restart   restart the nodes, one at a time
  upgrade   install another binary, one node at a time, with a restart of each
  config    install changed settings and keys, one node at a time, with a restart of each
  certs     install new certificates without a restart; skips hosts that do not answer

A node stops or restarts only while all other nodes are healthy. It need not be healthy itself.
After each restart the script checks that the node runs the right binary.

Options:
  --nodes FILE            the list of nodes (see nodes.env)
  --secrets DIR           folder made by generate-cluster-certs.sh (default: secrets, beside this script)
  --binary FILE           the membershipd to install (default: built from this source tree)
  --nats VERSION          the nats-server to build it with (default: newest). A host gets an older
                          server than it has only if this option names it, also with --binary
  --proof DIR             reports of "chaos run"; "chaos gate" must pass for this very binary. Repeatable
  --statement FILE        instead of --proof: the result of "chaos gate --sign" for this binary
  --proof-key FILE        public key that must have signed the reports or the statement. Repeatable
  --policy FILE           policy for the gate (default: the built-in one)
  --chaos FILE            the chaos command (default: bin/chaos of this source tree, or the one on PATH)
  --without-proof REASON  install without proof; the hosts log the reason
  --ssh-config FILE       configuration for ssh
  --wait SECONDS          how long to wait for an unhealthy node that makes no progress (default 120)
  --force                 stop or restart nodes that the cluster cannot spare; it may stop serving
  --new-cluster           for the very first start only: a majority of the nodes is enough
  --yes                   do it
  --help

Every host logs its installations in /opt/unibus/deploy.log.
EOF
}

tree=$(cd "$here/../../.." && pwd)
readonly tree
action='' nodes_file='' secrets=$here/secrets binary='' policy='' chaos='' reason='' statement='' new_cluster=''
nats=''
WAIT_SECONDS=120
declare -a proofs=() keys=() only=()
while (($#)); do
	case $1 in
	--nodes | --secrets | --binary | --proof | --statement | --proof-key | --policy | --chaos | --without-proof | \
		--nats | --ssh-config | --wait)
		(($# > 1)) || usage_error "$1 needs a value"
		case $1 in --binary | --proof | --proof-key | --policy) not_empty "$1" "$2" ;; esac
		case $1 in
		--nodes) nodes_file=$2 ;;
		--secrets) secrets=$2 ;;
		--binary) binary=$2 ;;
		--nats) nats=$2 ;;
		--proof) proofs+=("$2") ;;
		--statement) statement=$2 ;;
		--proof-key) keys+=(--key "$2") ;;
		--policy) policy=$2 ;;
		--chaos) chaos=$2 ;;
		--without-proof) reason=$2 ;;
		--ssh-config) SSH_CONFIG=$2 ;;
		--wait) WAIT_SECONDS=$2 ;;
		esac
		shift
		;;
	--yes) YES=1 ;;
	--force) FORCE=1 ;;
	--new-cluster) new_cluster=1 ;;
	--help)
		usage
		exit 0
		;;
	-*) usage_error "unknown option $1" ;;
	*) if [[ -z $action ]]; then action=$1; else only+=("$1"); fi ;;
	esac
	shift
done
case $action in
stop | restart | upgrade | config) ;;
install | start | status | certs) [[ -z $FORCE ]] || usage_error "$action stops no node, and takes no --force" ;;
'') usage_error "an action is missing" ;;
*) usage_error "unknown action $action" ;;
esac
[[ -z $new_cluster || $action == start ]] || usage_error "--new-cluster is only for start"
[[ -n $nodes_file ]] || usage_error "--nodes is required"
[[ $WAIT_SECONDS =~ ^[1-9][0-9]{0,4}$ ]] || usage_error "--wait is a number of seconds"
need ssh tar sha256sum sed grep openssl
read_nodes "$nodes_file"
choose_nodes "${only[@]}"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# The binary and its proof.

digest=''
provenance=''
find_binary() {
	if [[ -z $binary ]]; then
		need go make
		binary=$work/build/membershipd
		build "$binary"
	fi
	[[ -f $binary && -x $binary ]] || die "$binary is not an executable file"
	digest=$(sha256sum "$binary" | cut -d' ' -f1)
	say "binary: $binary, sha256:$digest"
}

# build FILE: uses the same flags as the harness, so that the same tree gives the same digest.
build() {
	local version
	version=$("$tree/cmd/membershipd/version.sh")
	say "building $version from $tree"
	mkdir -p "$(dirname "$1")"
	GOOS=linux make -s --no-print-directory -C "$tree" daemon NATS="${nats:-newest}" DAEMON="$1"
}

find_chaos() {
	if [[ -n $chaos ]]; then return; fi
	chaos=$tree/bin/chaos
	if [[ ! -x $chaos ]]; then chaos=$(command -v chaos || true); fi
	[[ -n $chaos ]] || die "cannot find the chaos command, which checks proofs: run 'make build' or use --chaos"
}

check_proof() {
	if [[ -n $reason ]]; then
		[[ ${#proofs[@]} == 0 && -z $statement ]] || usage_error "use one of --proof, --statement and --without-proof"
		[[ $reason =~ ^[[:print:]]*[^[:space:]][[:print:]]*$ && ${#reason} -ge 8 && ${#reason} -le 500 ]] ||
			die "--without-proof needs a reason: one line of 8 to 500 characters"
		provenance="WITHOUT PROOF: $reason"
		say "$provenance"
		return
	fi
	local -a ask=()
	if [[ -n $statement ]]; then
		((${#proofs[@]} == 0)) || usage_error "use one of --proof, --statement and --without-proof"
		((${#keys[@]})) || usage_error "--statement needs --proof-key: an unsigned statement proves nothing"
		[[ -z $policy ]] || say "not checked: --policy; the statement has the policy of the gate that signed it"
		ask=(admit "${keys[@]}" --build "$binary" "$statement")
	else
		((${#proofs[@]})) || die "no proof for sha256:$digest: use --proof, --statement or --without-proof REASON"
		ask=(gate "${keys[@]}" --build "$binary")
		[[ -z $policy ]] || ask+=(--policy "$policy")
		ask+=("${proofs[@]}")
	fi
	find_chaos
	say "checking the proof: $chaos ${ask[*]}"
	"$chaos" "${ask[@]}" >"$work/gate" 2>"$work/gate.err" || {
		sed 's/^/    /' "$work/gate" "$work/gate.err" >&2
		[[ ${nats:-newest} == newest ]] || echo "    this binary needs the proofs of 'make gate NATS=$nats'" >&2
		die "the gate does not pass sha256:$digest: nothing was installed"
	}
	# The last line is the verdict. The notes before it name earlier failures of this binary.
	sed -n '/^note: /p; $p' "$work/gate"
	provenance="proof: $(tail -n 1 "$work/gate")$(sed -n 's/^note: / - &/p' "$work/gate" | tr -d '\n')"
}

# Files for a host.

# has_server_config NODE: whether the node has settings in nats-server's syntax.
has_server_config() { [[ -e $secrets/nats.conf || -e $secrets/$1/nats.conf ]]; }

settings_of() {
	local node=$1 n routes='' bind=0.0.0.0
	for n in "${NODE_NAMES[@]}"; do routes+=,${NODE_ROUTE[$n]}:${SETTING[ROUTE_PORT]}; done
	if [[ ${SETTING[ROUTE_NETWORK]} == private ]]; then bind=${NODE_ROUTE[$node]}; fi
	cat <<EOF
# Settings of node $node. deploy-cluster.sh wrote this file: change nodes.env and run it with
# "config".
UNIBUS_NAME=$node
UNIBUS_CLUSTER_NAME=${SETTING[CLUSTER_NAME]}
UNIBUS_DATA_DIR=$state/data
UNIBUS_INTERNAL_ID_FILE=$state/internal.nk
UNIBUS_CLIENT_LISTEN=0.0.0.0:${SETTING[CLIENT_PORT]}
UNIBUS_CLIENT_ADVERTISE=${NODE_ADDRESS[$node]}:${SETTING[CLIENT_PORT]}
UNIBUS_CLUSTER_LISTEN=$bind:${SETTING[ROUTE_PORT]}
UNIBUS_CLUSTER_ADVERTISE=${NODE_ROUTE[$node]}:${SETTING[ROUTE_PORT]}
UNIBUS_ROUTES=${routes#,}
UNIBUS_HTTP_LISTEN=$(http_host "$node"):${SETTING[HTTP_PORT]}
UNIBUS_STORE=kv
UNIBUS_REPLICAS=${SETTING[REPLICAS]}
UNIBUS_SYNC=${SETTING[SYNC]}
UNIBUS_MAX_STORE=${SETTING[MAX_STORE]}
UNIBUS_ENFORCE=true
UNIBUS_CLUSTER_PASS_FILE=$config/secrets/cluster.pass
UNIBUS_TLS_CERT=$config/secrets/certs/client.crt
UNIBUS_TLS_KEY=$config/secrets/certs/client.key
UNIBUS_TLS_CA=$config/secrets/certs/client-trust.crt
UNIBUS_TLS_CLIENT_AUTH=none
UNIBUS_CLUSTER_TLS_CERT=$config/secrets/certs/route.crt
UNIBUS_CLUSTER_TLS_KEY=$config/secrets/certs/route.key
UNIBUS_CLUSTER_TLS_CA=$config/secrets/certs/route-trust.crt
EOF
	if [[ -n ${SETTING[MONITOR_PORT]:-} ]]; then
		say "UNIBUS_MONITOR_LISTEN=$(http_host "$node"):${SETTING[MONITOR_PORT]}"
	fi
	for n in SCRUB_RATE SCRUB_INTERVAL; do
		if [[ -n ${SETTING[$n]:-} ]]; then say "UNIBUS_$n=${SETTING[$n]}"; fi
	done
	if [[ -n ${SETTING[LEAFNODE_PORT]:-} ]]; then say "UNIBUS_LEAFNODE_LISTEN=0.0.0.0:${SETTING[LEAFNODE_PORT]}"; fi
	if [[ -n ${SETTING[OIDC_ISSUER]:-} ]]; then
		say "UNIBUS_OIDC_ISSUER=${SETTING[OIDC_ISSUER]}"
		say "UNIBUS_OIDC_AUDIENCE=${SETTING[OIDC_AUDIENCE]}"
		say "UNIBUS_OIDC_CLAIM=${SETTING[OIDC_CLAIM]:-email}"
		say "UNIBUS_OIDC_ROLES=${SETTING[OIDC_ROLES]:-}"
		say "UNIBUS_OIDC_GROUPS=${SETTING[OIDC_GROUPS]:-groups}"
		if [[ -n ${SETTING[OIDC_CLIENTS]:-} ]]; then say "UNIBUS_OIDC_CLIENTS=${SETTING[OIDC_CLIENTS]}"; fi
	fi
	if [[ -n ${SETTING[FIRST_SITE]:-} ]]; then
		say "UNIBUS_LEAFNODE_REMOTES=${SETTING[FIRST_SITE]}"
		say "UNIBUS_LEAFNODE_NKEY_FILE=$config/secrets/site.nk"
		say "UNIBUS_LEAFNODE_CA=$config/secrets/first-site.crt"
	fi
	if [[ -e $secrets/first-admins.json ]]; then say "UNIBUS_SEED_FILE=$config/secrets/first-admins.json"; fi
	if [[ -e $secrets/static.keys ]]; then say "UNIBUS_STATIC_KEYS_FILE=$config/secrets/static.keys"; fi
	if has_server_config "$node"; then say "UNIBUS_CONFIG=$config/secrets/nats/nats.conf"; fi
}

# backup_settings prints the settings of the nodes that make backups.
backup_settings() {
	local options="--server tls://127.0.0.1:${SETTING[CLIENT_PORT]} --ca $config/secrets/certs/client-trust.crt"
	options+=" --keep ${SETTING[BACKUP_KEEP]}"
	if [[ -n ${SETTING[BACKUP_RECIPIENT]:-} ]]; then options+=" --recipient ${SETTING[BACKUP_RECIPIENT]}"; fi
	cat <<EOF
# deploy-cluster.sh wrote this file: change nodes.env and run it with "config".
BACKUP_OPTIONS=$options
EOF
}

makes_backups() { grep -qxF -- "$1" <<<"$(backup_nodes)"; }

# encrypts_store: whether the nats-server settings of any node have a key for the store. The pattern
# has the three spellings of jetstream.key, outside of comments.
encrypts_store() {
	local f
	for f in "$secrets"/*.conf "$secrets"/*/*.conf; do
		[[ -e $f ]] || continue
		if grep -qiE '^(([^#/]|/[^/])*[[:space:]{,;])?"?(key|ek|encryption_key)"?[[:space:]:=]' "$f"; then return; fi
	done
	return 1
}

# check_backups refuses settings with which every nightly backup would fail: "membershipd backup"
# does not write the messages of an encrypted store in plain text.
check_backups() {
	local -a nodes
	mapfile -t nodes < <(backup_nodes)
	((${#nodes[@]})) || return 0
	if [[ -z ${SETTING[BACKUP_RECIPIENT]:-} ]] && encrypts_store; then
		die "nothing was changed: nats.conf encrypts the store, so the nightly backups must be encrypted too." \
			"Run 'age-keygen -o backup.key', keep that file on another host, and set BACKUP_RECIPIENT in" \
			"$nodes_file to the public key that it prints"
	fi
	say "nightly backups are made on: ${nodes[*]}"
}

check_secrets() {
	local node f what lacks
	for f in cluster.pass route-trust.crt client-trust.crt; do
		[[ -s $secrets/$f ]] || die "$secrets/$f is missing: run generate-cluster-certs.sh"
	done
	if [[ -n ${SETTING[FIRST_SITE]:-} ]]; then
		for f in site.nk first-site.crt; do
			[[ -s $secrets/$f ]] || die "$secrets/$f is missing: FIRST_SITE needs it, see docs/backup.md"
		done
	fi
	for node in "${CHOSEN[@]}"; do
		for what in route client; do
			f=$secrets/$node/$what
			[[ -s $f.crt && -s $f.key ]] || die "$f.crt or $f.key is missing: run generate-cluster-certs.sh"
			lacks=$(names_missing "$f.crt" "$node" "$what")
			[[ -z $lacks ]] || die "$f.crt lacks ${lacks% }: run generate-cluster-certs.sh --rotate $node"
		done
	done
}

# Files in the folder of secrets that not every cluster has.
readonly optional='first-admins.json static.keys site.nk first-site.crt'

# stage_manual DIR: copies the manual, and the page on security that it links to, into DIR. The manual
# is next to this script's folder in a release archive, and at the root of a source tree.
stage_manual() {
	local root
	for root in "$here/.." "$tree"; do
		if [[ -f $root/docs/troubleshoot.md ]]; then
			cp -R "$root/docs" "$root/SECURITY.md" "$1/"
			return
		fi
	done
	say "warning: cannot find the folder docs, so the manual is not installed" >&2
}

# stage NODE PART...: collects the files for a host in a folder, and prints its path.
stage() {
	local node=$1 dir=$work/stage-$1 part f
	shift
	rm -rf "$dir"
	mkdir -p "$dir"
	for part in "$@"; do
		case $part in
		binary) cp "$binary" "$dir/membershipd" ;;
		certs)
			mkdir "$dir/certs"
			cp "$secrets/$node"/{route,client}.{crt,key} "$secrets"/{route,client}-trust.crt "$dir/certs/"
			;;
		config)
			settings_of "$node" >"$dir/membershipd.env"
			for f in "$service" membershipd-backup.{service,timer}; do
				sed "/^Documentation=/ s#/usr/share/doc/membershipd/#$prefix/#" "$here/$f" >"$dir/$f"
			done
			cp "$secrets/cluster.pass" "$dir/"
			stage_manual "$dir"
			if makes_backups "$node"; then backup_settings >"$dir/backup.env"; fi
			for f in $optional; do
				if [[ -e $secrets/$f ]]; then cp "$secrets/$f" "$dir/"; fi
			done
			if has_server_config "$node"; then
				mkdir "$dir/nats"
				for f in "$secrets"/*.conf "$secrets/$node"/*.conf; do # the node's own files win
					if [[ -e $f ]]; then cp -f "$f" "$dir/nats/"; fi
				done
			fi
			;;
		esac
	done
	printf '%s' "$dir"
}

# push NODE PART...: copies the files to /opt/unibus/incoming on the host, where only root can read
# them.
push() {
	local node=$1 dir command f
	command="umask 077; install -d -m 0755 $prefix && rm -rf $prefix/incoming && mkdir $prefix/incoming && "
	command+="tar --no-same-owner -xf - -C $prefix/incoming"
	dir=$(stage "$@")
	if [[ -n $YES ]]; then
		say "[$node] copy $(find "$dir" -type f | wc -l) files"
		tar -C "$dir" -cf - . | ssh_to "$node" "$(as_root "$node" "$command")"
		return
	fi
	say "[$node] would copy these files to ${NODE_SSH[$node]} with: $(as_root "$node" "$command")"
	(cd "$dir" && find . -type f | LC_ALL=C sort | while read -r f; do
		printf '    %9d bytes  %s\n' "$(stat -c %s "$f")" "${f#./}"
	done)
	for f in membershipd.env backup.env; do
		if [[ -e $dir/$f ]]; then sed "s/^/    $f | /" "$dir/$f"; fi
	done
}

# Steps on a host. These functions print shell code.

log_line() {
	printf 'line=%q\n' "$1 by $(id -un)@$(hostname): $2"
	cat <<EOF
printf '%s %s\n' "\$(date -u +%Y-%m-%dT%H:%M:%SZ)" "\$line" >>$prefix/deploy.log
logger -t unibus-deploy -- "\$line" || true
EOF
}

place_user() {
	cat <<EOF
getent passwd unibus >/dev/null ||
	useradd --system --user-group --home-dir $state --no-create-home --shell /usr/sbin/nologin unibus
EOF
}

place_binary() {
	cat <<EOF
test "\$(sha256sum <$prefix/incoming/membershipd | cut -d' ' -f1)" = $digest
install -d -m 0755 $prefix/releases/$digest /usr/local/bin
install -m 0755 $prefix/incoming/membershipd $prefix/releases/$digest/membershipd
$prefix/releases/$digest/membershipd version
ln -sfn releases/$digest $prefix/current.new
mv -T $prefix/current.new $prefix/current
ln -sfn $prefix/current/membershipd /usr/local/bin/membershipd
EOF
}

place_config() {
	cat <<EOF
install -d -m 0755 $config
install -m 0644 $prefix/incoming/membershipd.env $config/
if test -d $prefix/incoming/docs; then # also removes the pages that earlier releases installed
	rm -rf $prefix/docs $prefix/{README,SETUP,USERS,MAINTENANCE,KEYS,BACKUP,SITES,REPAIRS}.md
	cp -R $prefix/incoming/docs $prefix/incoming/SECURITY.md $prefix/
	chmod -R a+rX $prefix/docs $prefix/SECURITY.md
fi
install -d -o unibus -g unibus -m 0700 $config/secrets
for f in cluster.pass $optional; do
	if test -e $prefix/incoming/\$f; then
		install -o unibus -g unibus -m 0400 $prefix/incoming/\$f $config/secrets/\$f
	else
		rm -f $config/secrets/\$f
	fi
done
if test -d $prefix/incoming/nats; then # the former files stay: they may hold the key of the store
	install -d -o unibus -g unibus -m 0700 $config/secrets/nats
	install -C -b -o unibus -g unibus -m 0400 $prefix/incoming/nats/* $config/secrets/nats/
fi
install -m 0644 $prefix/incoming/$service $prefix/incoming/membershipd-backup.* /etc/systemd/system/
systemctl daemon-reload
systemctl enable --quiet $service
if test -e $prefix/incoming/backup.env; then
	install -m 0644 $prefix/incoming/backup.env $config/
	systemctl enable --quiet --now membershipd-backup.timer
else
	systemctl disable --quiet --now membershipd-backup.timer
	rm -f $config/backup.env
fi
EOF
}

# place_certs: one rename replaces all files, so that no key is seen beside another one's
# certificate.
place_certs() {
	cat <<EOF
install -d -m 0755 \${secrets%/*}
install -d -o unibus -g unibus -m 0700 \$secrets
new=certs-\$(date -u +%Y%m%dT%H%M%S.%N)
install -d -o unibus -g unibus -m 0700 \$secrets/\$new
install -o unibus -g unibus -m 0400 $prefix/incoming/certs/* \$secrets/\$new/
ln -sfn \$new \$secrets/certs.new
mv -T \$secrets/certs.new \$secrets/certs
find \$secrets -maxdepth 1 -type d -name 'certs-*' ! -name "\$new" -exec rm -rf {} +
EOF
}

clean_up() { say "rm -rf $prefix/incoming"; }

# Actions on one node.

# check_server_config NODE: exits unless the node's next binary takes the settings that push has
# copied.
check_server_config() {
	has_server_config "$1" || return 0
	local program=membershipd
	if [[ -n $digest ]]; then program=$prefix/incoming/membershipd; fi
	change "$1" "check nats.conf" <<EOF || die "stopped here: $1 would not start with nats.conf, and was not changed"
mapfile -t settings < <(grep ^UNIBUS_ $prefix/incoming/membershipd.env)
cd $prefix/incoming/nats
PATH=/usr/local/bin:\$PATH env "\${settings[@]}" $program serve --check --config nats.conf || { $(clean_up); exit 1; }
EOF
}

# check_next_binary NODE: exits if the binary that push has copied embeds an older nats-server than
# the host has, or refuses the node's settings. It runs before the node is stopped. Releases up to
# 0.2.0 cannot check settings, and check_server_config covers a node with nats.conf.
check_next_binary() {
	[[ -n $digest ]] || return 0
	{
		printf 'named=%q\n' "v${nats#v}"
		cat <<EOF
program=$prefix/incoming/membershipd
server_of() { "\$1" version 2>/dev/null | sed -nE 's/.*nats-server (v[0-9]+[.][0-9]+[.][0-9]+).*/\1/p' || true; }
next=\$(server_of \$program) current=\$(PATH=/usr/local/bin:\$PATH server_of membershipd)
if [[ -n \$next && \$next != "\$named" ]] && ! printf '%s\n' "\$current" "\$next" | sort -CV; then
	echo "$1 has nats-server \$current, and this binary embeds \$next, which lacks its fixes." \\
		"Build with the newest server, or add --nats \$next to go back on purpose" >&2
	$(clean_up)
	exit 1
fi
if [[ ! -d $prefix/incoming/nats && \$(\$program serve --help 2>&1) == *--check* ]]; then
	mapfile -t settings < <(grep ^UNIBUS_ $prefix/incoming/membershipd.env)
	env "\${settings[@]}" \$program serve --check || { $(clean_up); exit 1; }
fi
EOF
	} | change "$1" "check the binary" || die "stopped here: $1 cannot take this binary, and was not changed"
}

refuse_running() {
	cat <<EOF
if systemctl is-active --quiet \$unit; then echo "$1 runs already: use upgrade or config" >&2; exit 1; fi
EOF
}

check_stopped() { refuse_running "$1" | change "$1" "check that the daemon does not run"; }

# check_unused NODE: fails if the node has streams, or runs and so would not get the option.
check_unused() {
	change "$1" "check that the node has no data and does not run" <<EOF
if compgen -G '$state/data/jetstream/*/streams/*' >/dev/null; then echo "$1 has data" >&2; exit 1; fi
if systemctl is-active --quiet \$unit; then echo "$1 runs already: use stop --force first" >&2; exit 1; fi
EOF
}

# check_new_cluster also asks the hosts that are not chosen.
check_new_cluster() {
	local node majority=$((${#NODE_NAMES[@]} / 2 + 1))
	((${#CHOSEN[@]} >= majority)) || die "--new-cluster needs at least $majority of the ${#NODE_NAMES[@]} nodes"
	on_each answers "${NODE_NAMES[@]}" || true
	for node in "${FAILED[@]}"; do
		[[ " ${CHOSEN[*]} " != *" $node "* ]] || die "$node does not answer: name the nodes to start"
		say "not checked: whether $node has data; it does not answer"
	done
	# shellcheck disable=SC2046 # one word for each node
	on_each check_unused $(without "${FAILED[*]}" "${NODE_NAMES[@]}") ||
		die "nothing was started because of ${FAILED[*]}: --new-cluster is only for the very first start"
}

# as_new_cluster prints shell code that gives the unit the option until that shell ends. The file is
# below /run, so it does not outlast a crash of the host either.
as_new_cluster() {
	cat <<'EOF'
once=/run/systemd/system/$unit.d/new-cluster.conf
trap 'rm -f "$once"; systemctl daemon-reload' EXIT
mkdir -p "${once%/*}"
printf '[Service]\nEnvironment=UNIBUS_NEW_CLUSTER=true\n' >"$once"
systemctl daemon-reload
EOF
}

start_node() {
	{
		drop_other_unit
		if [[ -n $new_cluster ]]; then as_new_cluster; fi
		say "systemctl enable --quiet --now \$unit"
	} | change "$1" "start the daemon"
}

wait_for() { await_healthy "$1" | change "$1" "wait until the node is healthy"; }

# running_digest prints shell code that sets "running" and "installed" to the digests of the daemon
# and of the host's binary. Each is empty if it is not known. It needs http_get.
running_digest() {
	cat <<EOF
running='' installed='' form='"digest":[[:space:]]*"sha256:([0-9a-f]{64})"'
if [[ \$(http_get /statusz) =~ \$form ]]; then running=\${BASH_REMATCH[1]}; fi
if file=\$(PATH=/usr/local/bin:\$PATH command -v membershipd); then
	installed=\$(sha256sum <"\$file" | cut -d' ' -f1)
fi
EOF
}

# check_binary NODE: fails unless the node runs the binary of the upgrade, or in other actions the
# one that its host has. /healthz cannot tell: a daemon that was never stopped answers it, too.
check_binary() {
	{
		http_functions "$1"
		running_digest
		cat <<EOF
wanted=${digest:-\$installed}
if [[ -z \$running && -z "$digest" ]]; then
	echo "not checked: which binary $1 runs; it reports no digest"
	exit 0
elif [[ \$running != "\$wanted" ]]; then
	echo "$1 runs sha256:\${running:-unknown}, not sha256:\$wanted: see the unit \$unit and its drop-ins" >&2
	exit 1
fi
echo "$1 runs sha256:\$running"
EOF
		drop_old_files
	} | change "$1" "check which binary runs"
}

is_left_down() { left_down | change "$1" "check whether an interrupted migration left the node down"; }

# left_down_first reorders CHOSEN. No other node could stop before these run again.
left_down_first() {
	on_each is_left_down "${CHOSEN[@]}" || true
	# shellcheck disable=SC2046 # one word for each node
	choose_nodes $(without "${FAILED[*]}" "${CHOSEN[@]}") "${FAILED[@]}"
}

# refused NODE...: exits because the cluster cannot spare the nodes.
refused() {
	die "did not stop $*. Start or repair the other nodes first, or act on an unhealthy node by its name." \
		"If the cluster is broken and this is the cure, add --force."
}

# roll WHAT PREPARE [PART...]: restarts one node after the other. Each gets the parts first, and
# runs the shell code that PREPARE prints.
roll() {
	local what=$1 prepare=$2 node
	local -a unchecked=()
	shift 2
	if (($#)); then left_down_first; fi
	for node in "${CHOSEN[@]}"; do
		if (($#)); then
			push "$node" "$@"
			check_next_binary "$node"
			check_server_config "$node"
		fi
		if ! take_down restart "$what" "$prepare" "$node"; then
			[[ -z $TAKEN_DOWN ]] || die "cannot $what $node"
			if (($#)); then clean_up | change "$node" "remove the copied files" || true; fi
			refused "$node"
		fi
		if wait_for "$node"; then
			check_binary "$node" || die "stopped here: $node does not run the right binary"
		else
			# In a broken cluster a node may become healthy only after the next one has restarted.
			[[ -n $FORCE ]] || die "stopped here: $node did not become healthy"
			unchecked+=("$node")
		fi
	done
	on_each wait_for "${NODE_NAMES[@]}" || die "restarted ${CHOSEN[*]}, but not healthy: ${FAILED[*]}"
	on_each check_binary "${unchecked[@]}" || die "restarted ${CHOSEN[*]}, but not with the right binary: ${FAILED[*]}"
}

do_install() {
	find_binary
	check_proof
	check_secrets
	check_backups
	on_each check_stopped "${CHOSEN[@]}" || die "nothing was installed because of ${FAILED[*]}"
	local node
	for node in "${CHOSEN[@]}"; do
		push "$node" binary config certs
		check_next_binary "$node"
		check_server_config "$node"
		{
			refuse_running "$node"
			use_new_unit
			place_user
			place_binary
			place_certs
			place_config
			drop_other_unit
			drop_old_files
			log_line install "sha256:$digest, $provenance"
			clean_up
		} | change "$node" "install"
	done
}

do_start() {
	if [[ -n $new_cluster ]]; then check_new_cluster; fi
	on_each start_node "${CHOSEN[@]}" || die "cannot start ${FAILED[*]}"
	on_each wait_for "${CHOSEN[@]}" || die "${FAILED[*]} did not become healthy: run the action status"
}

do_stop() {
	take_down stop "stop the daemon" : "${CHOSEN[@]}" && return
	[[ -z $TAKEN_DOWN ]] || die "cannot stop ${FAILED[*]}"
	refused "${CHOSEN[@]}"
}

do_restart() { roll restart :; }

place_upgrade() {
	use_new_unit
	place_binary
	place_certs
	place_config
	log_line upgrade "sha256:$digest, $provenance"
	clean_up
}

do_upgrade() {
	find_binary
	check_proof
	check_secrets
	check_backups
	roll "upgrade and restart" place_upgrade binary config certs
}

place_settings() {
	use_new_unit
	place_certs
	place_config
	log_line config "settings and secrets"
	clean_up
}

do_config() {
	check_secrets
	check_backups
	roll "configure and restart" place_settings config certs
}

serial() {
	local s
	s=$(openssl x509 -in "$1" -noout -serial)
	s=${s#serial=}
	printf '%s' "${s,,}"
}

# reload NODE: prints shell code that makes a running daemon use the new certificates. The daemon
# keeps the old ones if it cannot use the new ones; /statusz tells which it uses.
reload() {
	http_functions "$1"
	cat <<EOF
if ! systemctl is-active --quiet \$unit; then
	echo "$1 does not run: it will read the certificates when it starts"
	exit 0
fi
systemctl reload \$unit
limit=\$((SECONDS + $WAIT_SECONDS))
until status=\$(http_get /statusz) &&
	[[ \$status == *$(serial "$secrets/$1/route.crt")* && \$status == *$(serial "$secrets/$1/client.crt")* ]]; do
	if ((SECONDS >= limit)); then
		echo "$1 does not use the new certificates: see journalctl -u \$unit" >&2
		exit 1
	fi
	sleep 0.5
done
echo "$1 uses the new certificates"
EOF
}

is_healthy() {
	{
		http_functions "$1"
		say 'http_get /healthz >/dev/null'
	} | change "$1" "check whether the node is healthy"
}

# do_certs works while nodes are down or unhealthy: expired certificates may be the reason.
do_certs() {
	check_secrets
	local node skipped healthy
	on_each answers "${CHOSEN[@]}" || true
	skipped=${FAILED[*]}
	on_each is_healthy "${NODE_NAMES[@]}" || true
	healthy=$(without "${FAILED[*]}" "${NODE_NAMES[@]}")
	for node in $(without "$skipped" "${CHOSEN[@]}"); do
		push "$node" certs
		{
			place_certs
			log_line certs "route and client certificates"
			clean_up
			reload "$node"
		} | change "$node" "install certificates and reload"
		# shellcheck disable=SC2086 # one word for each node
		on_each wait_for $healthy || die "stopped here: ${FAILED[*]} became unhealthy with the new certificates"
	done
	[[ -z $skipped ]] || die "no answer from $skipped: run certs for them when they are back"
}

# look NODE: writes what a node says of itself to a file.
look() {
	{
		find_unit
		http_functions "$1"
		running_digest
		cat <<EOF
ready=NO healthy=NO
if http_get /readyz >/dev/null; then ready=yes; fi
if why=\$(http_get /healthz); then healthy=yes; why=; fi
printf '%-9s %-6s %-8s %s\n%s\n' "\$(systemctl is-active \$unit || true)" "\$ready" "\$healthy" \
	"\$(membershipd version 2>/dev/null || echo 'not installed')" "\$why"
if [[ -n \$running && \$running != "\$installed" ]]; then
	echo "runs sha256:\$running, which is not the installed version: upgrade or restart it"
fi
EOF
		note_old_unit
	} | remote "$1" >"$work/look-$1" 2>"$work/error-$1" || say "no answer  $(head -n 1 "$work/error-$1")" >"$work/look-$1"
}

do_status() {
	YES=1 # ask all nodes at once
	on_each look "${CHOSEN[@]}"
	local node bad=''
	printf '%-12s %-9s %-6s %-8s %s\n' NODE DAEMON READY HEALTHY VERSION
	for node in "${CHOSEN[@]}"; do
		printf '%-12s %s\n' "$node" "$(head -n 1 "$work/look-$node")"
		sed -n '2,$ { /./ s/^/    /p }' "$work/look-$node"
		grep -qE '^active +yes +yes ' "$work/look-$node" || bad+=" $node"
	done
	say ''
	for node in "${CHOSEN[@]}"; do
		[[ $(<"$work/look-$node") == active* ]] || continue
		remote "$node" <<EOF && break
$(find_unit)
membershipd status --server tls://127.0.0.1:${SETTING[CLIENT_PORT]} --nkey-file $state/internal.nk \
	--ca \$secrets/certs/client-trust.crt
EOF
	done
	[[ -z $bad ]] || die "not healthy:$bad"
}

"do_$action"
if [[ -z $YES ]]; then say "Dry run: nothing was changed. Add --yes to do it."; fi
