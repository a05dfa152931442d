#!/usr/bin/env bash
# Backs up and restores the stores of a cluster. A dry run unless --yes is given.
set -euo pipefail
umask 077
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# shellcheck source=lib.bash
source "$here/lib.bash"
# shellcheck source=keep-access.sh
source "$here/keep-access.sh"

usage() {
	cat <<'EOF'
Usage: backup-cluster.sh backup  --nodes FILE --out DIR [--node NAME] [OPTION...]
       backup-cluster.sh restore --nodes FILE --from DIR [OPTION...]

backup   stops all nodes, archives their stores into the new folder DIR, and starts the nodes again.
         With --node only that node stops, and only while all others are healthy. Such a backup lacks
         streams that have no replica on that node.
restore  returns the whole cluster to the backup in DIR. Each host keeps its previous store in
         /var/lib/unibus/data.before-TIME; if "data" is a mount point or a symlink, inside of it.
         A backup of one node is restored to all nodes. Users, roles and rooms stay as they are
         now, so that no revoked permission comes back. For that, the cluster must be running.

Both check every host before they stop anything. After an error or Ctrl-C they start the nodes again
that they stopped, with the stores that these had before.

The archives hold the messages and users of the cluster; keep them secret. Not in them: nodes.env and
the folder with keys and certificates.

Options:
  --old-access       restore users, roles and rooms too, which undoes revocations since the backup
  --ssh-config FILE  configuration for ssh
  --wait SECONDS     how long to wait for an unhealthy node that makes no progress (default 180)
  --yes              do it; without it the commands are only printed
  --help
EOF
}

action='' nodes_file='' dir='' given='' one='' old_access=''
WAIT_SECONDS=180
while (($#)); do
	case $1 in
	--nodes | --out | --from | --node | --ssh-config | --wait)
		(($# > 1)) || usage_error "$1 needs a value"
		case $1 in
		--nodes) nodes_file=$2 ;;
		--out | --from)
			[[ -z $dir ]] || usage_error "name one folder only"
			dir=$2 given=$1
			;;
		--node) not_empty "$1" "$2" && one=$2 ;;
		--ssh-config) SSH_CONFIG=$2 ;;
		--wait) WAIT_SECONDS=$2 ;;
		esac
		shift
		;;
	--old-access) old_access=1 ;;
	--yes) YES=1 ;;
	--help)
		usage
		exit 0
		;;
	-*) usage_error "unknown option $1" ;;
	*)
		[[ -z $action ]] || usage_error "name one action only"
		action=$1
		;;
	esac
	shift
done
[[ -n $nodes_file ]] || usage_error "--nodes is required"
[[ $WAIT_SECONDS =~ ^[1-9][0-9]{0,4}$ ]] || usage_error "--wait is a number of seconds"
case $action in
backup) [[ $given == --out && -z $old_access ]] || usage_error "backup needs --out, and takes no --old-access" ;;
restore) [[ $given == --from && -z $one ]] || usage_error "restore needs --from, and takes no --node" ;;
*) usage_error "the action must be backup or restore" ;;
esac
need ssh tar gzip sha256sum sed grep
read_nodes "$nodes_file"
if [[ -n $one ]]; then choose_nodes "$one"; else choose_nodes; fi

# A host with this file has a daemon that this script stopped. A reboot removes the file and starts
# the daemon.
readonly stopped=/run/unibus-stopped-by-backup
now=$(date -u +%Y%m%dT%H%M%SZ)
readonly now

# What an exit must put right. Empty: nothing.
#   stopping    some nodes may be stopped
#   copying     the same, and archives are on their way
#   exchanging  all nodes are stopped, and some may have the restored store already
#   starting    some nodes may not be started yet
phase=''
start=start_again

# finish runs at every exit. After an error or a signal it starts the nodes that this script
# stopped.
finish() {
	local code=$? pid node
	local -a again=("${CHOSEN[@]}")
	set +e
	trap '' INT TERM HUP PIPE
	if [[ $action == backup && -z $TAKEN_DOWN ]]; then # the script was still asking
		if [[ -n $YES && -n $phase ]]; then rmdir "$dir.part"; fi
		phase=''
	fi
	if [[ $phase != stopping && $phase != exchanging ]]; then
		# Only jobs that still run: the process id of an ended job may belong to a stranger by now.
		for pid in $(jobs -pr); do kill -- "-$pid" 2>/dev/null; done
	fi
	if [[ -z $YES || -z $phase ]]; then return; fi
	say "Failed. Starting the nodes that were stopped..." >&2 || exec 2>/dev/null # the terminal may be gone
	exec >&2
	wait # for hosts that are stopping their daemon
	if [[ $action == restore && $phase != starting ]]; then
		on_each take_back "${CHOSEN[@]}"
		if [[ $phase == exchanging ]]; then
			again=()
			for node in "${CHOSEN[@]}"; do
				if [[ " ${FAILED[*]} " == *" $node "* ]]; then in_doubt "$node"; else again+=("$node"); fi
			done
		fi
	fi
	# shellcheck disable=SC2317 # start_again and start_restored call it: do not wait any longer
	await_healthy() { :; }
	on_each "$start" "${again[@]}" || say "Cannot start ${FAILED[*]}: run deploy-cluster.sh start"
	rm -rf "$dir.part"
	if [[ -n $keeper && ($phase == starting || -n $resumed) ]]; then explain_closed; fi
	say "Check the cluster with deploy-cluster.sh status."
	exit "$code"
}
trap finish EXIT
trap 'exit 130' INT TERM HUP PIPE
# Jobs get process groups of their own, so that Ctrl-C reaches this script and not its ssh commands.
set -m

# in_doubt NODE: the host did not put its previous store back. Its daemon is disabled.
in_doubt() {
	cat <<EOF
$1 may have its previous store or the restored one, and its daemon is disabled. When the host answers
again, run this on it as root, and then "deploy-cluster.sh start $1". The node copies everything
from the others:
    mkdir $state/data.doubtful && mv $state/data/* $state/data.doubtful
EOF
}

# check_node NODE: a backup needs a node that is healthy or stopped. The only node of a backup must
# run: a stopped one lacks what happened since.
check_node() {
	{
		say "test -d $state/data || { echo '$1 has no store in $state/data' >&2; exit 1; }"
		if [[ $1 == "$one" ]]; then
			say "systemctl is-active --quiet \$unit || { echo '$1 is stopped' >&2; exit 1; }"
		else
			say "systemctl is-active --quiet \$unit || exit 0"
		fi
		await_healthy "$1"
	} | change "$1" "check that the node can be backed up"
}

note_running() { say "if systemctl is-active --quiet \$unit; then touch $stopped; fi"; }

start_again() {
	{
		say "systemctl enable --quiet \$unit"
		printf 'if ! test -e %s; then exit 0; fi\n' "$stopped"
		say "rm $stopped"
		say "systemctl start \$unit"
		await_healthy "$1"
	} | change "$1" "start the daemon again"
}

# archive NODE: leaves out what belongs to the host and not to the store.
archive() {
	local command=tar name
	for name in node.json lock lost+found data.restored 'data.before-*' jetstream.recovering 'before-recovery-*'; do
		command+=" --exclude=\"./$name\""
	done
	command+=" --dereference --numeric-owner -czf - -C $state/data ."
	if [[ -z $YES ]]; then
		say "[$1] would write $dir/$1.tar.gz from the output of: $command"
		return
	fi
	ssh_to "$1" "$(as_root "$1" "$command")" </dev/null >"$dir.part/$1.tar.gz" &&
		gzip -t "$dir.part/$1.tar.gz" && say "[$1] archived $(du -h "$dir.part/$1.tar.gz" | cut -f1)"
}

backup() {
	[[ ! -e $dir && ! -e $dir.part ]] || die "$dir or $dir.part exists: name a new folder"
	on_each check_node "${NODE_NAMES[@]}" ||
		die "nothing was stopped: ${FAILED[*]} cannot be backed up now." \
			"To back up the stores as they are, stop all nodes first: deploy-cluster.sh stop"
	if [[ -n $YES ]]; then mkdir -p "$dir.part"; fi
	phase=stopping
	if ! take_down stop "stop the daemon" note_running "${CHOSEN[@]}"; then
		[[ -n $TAKEN_DOWN ]] || die "nothing was stopped"
		die "cannot stop ${FAILED[*]}"
	fi
	phase=copying
	on_each archive "${CHOSEN[@]}" || die "cannot archive ${FAILED[*]}"
	phase=starting
	if [[ -n $YES ]]; then
		(cd "$dir.part" && sha256sum -- *.tar.gz >SHA256SUMS)
		mv "$dir.part" "$dir"
	fi
	on_each start_again "${CHOSEN[@]}" || die "the backup is complete, but ${FAILED[*]} did not become healthy"
	phase=''
	if [[ -n $YES ]]; then say "The backup is complete: $dir ($(du -sh "$dir" | cut -f1))"; fi
}

# archive_of NODE: prints its archive, or the only one of a backup with --node.
archive_of() {
	local -a all=("$dir"/*.tar.gz)
	if [[ -e $dir/$1.tar.gz && ${#all[@]} -eq ${#NODE_NAMES[@]} ]]; then
		printf '%s' "$dir/$1.tar.gz"
	elif ((${#all[@]} == 1)) && [[ -e ${all[0]} ]]; then
		printf '%s' "${all[0]}"
	else
		die "$dir has neither one archive nor one for each of ${NODE_NAMES[*]}"
	fi
}

# places prints shell code that names the folders of a restore. The data directory stays in its
# place, and its entries move. If it is a mount point or a symlink, they stay inside of it.
places() {
	cat <<EOF
data=$state/data home=$state
if test -L \$data || mountpoint -q \$data; then home=\$data; fi
restored=\$home/data.restored before=\$home/data.before-$now
EOF
}

# moves prints shell code that defines move_store.
moves() {
	cat <<'EOF'
move_store() { # FROM TO
	find -H "$1" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name data.restored ! -name 'data.before-*' \
		! -name 'before-recovery-*' -exec mv -t "$2" {} +
}
EOF
}

# check_space NODE: the unpacked store must fit beside the present one.
check_space() {
	local bytes=0
	if [[ -n $YES ]]; then bytes=$(gzip -dc "$(archive_of "$1")" | wc -c); fi
	change "$1" "check that the host has space for the restored store" <<EOF
systemctl cat \$unit >/dev/null || { echo "membershipd is not installed on $1" >&2; exit 1; }
install -d -o unibus -g unibus -m 0700 $state $state/data
$(places)
if test -L \$data/jetstream || mountpoint -q \$data/jetstream; then
	echo "\$data/jetstream of $1 is a symlink or a mount point: a restore needs it on the disk of \$data" >&2
	exit 1
fi
free=\$(df --output=avail -B1 \$home/ | tail -n 1)
if ((free < $bytes)); then echo "$1 needs $bytes bytes in \$home, and has \$free" >&2; exit 1; fi
EOF
}

# stage NODE: unpacks the archive beside the store that is in use.
stage() {
	local file command
	file=$(archive_of "$1")
	command="set -e; $(places); umask 077; rm -rf \$restored; mkdir \$restored; "
	command+="tar --no-same-owner -xzf - -C \$restored"
	if [[ -z $YES ]]; then
		say "[$1] would send $file to: $command"
		return
	fi
	ssh_to "$1" "$(as_root "$1" "$command")" <"$file" && say "[$1] unpacked $file"
}

# exchange NODE: the previous store gets its name when all of it has moved. take_back relies on
# that.
exchange() {
	change "$1" "exchange the stores" <<EOF
$(places)
$(moves)
$(if [[ -n $keeper ]]; then close_to_clients; fi)
if test -e \$data/node.json; then cp -p \$data/node.json \$restored/; fi
chown -R unibus:unibus \$restored
install -d -o unibus -g unibus -m 0700 \$before.part
move_store \$data \$before.part
mv -T \$before.part \$before
move_store \$restored \$data
rm -rf \$restored
sync -f \$data/
echo "$1 keeps its previous store in \$before"
EOF
}

take_back() {
	change "$1" "put the previous store back" <<EOF
$(places)
$(moves)
if test -e \$before; then
	mkdir -p \$restored
	move_store \$data \$restored
	mv -T \$before \$before.part
fi
if test -e \$before.part; then
	move_store \$before.part \$data
	rmdir \$before.part
fi
$(if [[ -n $keeper && -z $resumed ]]; then open_to_clients; fi)
rm -rf \$restored
sync -f \$data/
EOF
}

start_restored() {
	{
		say "rm -f $stopped"
		if [[ -z $keeper ]]; then open_to_clients; fi # a failed run may have left the node closed
		say "systemctl enable --quiet --now \$unit"
		await_healthy "$1"
	} | change "$1" "start the daemon and wait until it is healthy"
}

restore() {
	[[ -r $dir/SHA256SUMS ]] || die "$dir is not a backup: it has no SHA256SUMS"
	(cd "$dir" && sha256sum --quiet -c SHA256SUMS) || die "the backup in $dir is damaged"
	local node
	for node in "${NODE_NAMES[@]}"; do archive_of "$node" >/dev/null; done
	on_each check_space "${NODE_NAMES[@]}" || die "nothing was changed: ${FAILED[*]} cannot be restored now"
	phase=copying
	on_each stage "${NODE_NAMES[@]}" || die "cannot unpack the backup on ${FAILED[*]}"
	[[ -n $old_access ]] || save_access ||
		die "nothing was changed: no node can export the current users, roles and rooms. Start the cluster," \
			"or add --old-access to accept that permissions revoked since the backup come back"
	phase=stopping
	# A reboot in the middle must not start a node whose store differs from the others.
	take_down "disable --quiet --now" "stop the daemon" note_running "${NODE_NAMES[@]}" || die "cannot stop ${FAILED[*]}"
	phase=exchanging
	on_each exchange "${NODE_NAMES[@]}" || die "cannot exchange the store of ${FAILED[*]}"
	phase=starting start=start_restored # all hosts have the restored store, and keep it
	on_each start_restored "${NODE_NAMES[@]}" ||
		die "all nodes have the restored store, but ${FAILED[*]} did not become healthy"
	if [[ -n $keeper ]]; then
		apply_access "$keeper" || die "all nodes have the restored store, but not the current users, roles and rooms"
		take_down restart "restart the daemon for all clients" open_to_clients "${NODE_NAMES[@]}" ||
			die "the cluster is restored, but ${FAILED[*]} did not restart"
		keeper=''
		on_each start_restored "${NODE_NAMES[@]}" || die "the cluster is restored, but ${FAILED[*]} did not become healthy"
	fi
	phase=''
	if [[ -n $YES ]]; then say "The cluster is restored from $dir."; fi
}

"$action"
if [[ -z $YES ]]; then say "Dry run: nothing was changed. Add --yes to do it."; fi
