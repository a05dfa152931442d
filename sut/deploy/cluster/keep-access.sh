# shellcheck shell=bash
# Carries users, roles and rooms across a restore of the nodes' files. backup-cluster.sh sources
# this file; do not run it.
#
# The restored files hold the permissions of the day of the backup, including those that were revoked
# since. So one host exports the cluster's access data before the nodes stop, and applies it when they
# run again. Until then the nodes accept clients only on loopback, so that nobody can use a revoked
# permission in between. The export and that setting outlast a failed run, and the next run continues
# with them: a new export would have the restored permissions.

# shellcheck disable=SC2154 # lib.bash sets state, config, units and loopback_env
readonly kept=$state/kept-access loopback_conf=$units/$service.d/loopback-only.conf

keeper=''  # the node whose host has the export; empty if the restore keeps no access data
resumed='' # set if an earlier run made the export

# admin_function prints shell code that defines admin, which runs a command on the host's own node.
admin_function() {
	cat <<EOF
admin() {
	membershipd "\$@" --server tls://127.0.0.1:${SETTING[CLIENT_PORT]} --nkey-file $state/internal.nk \\
		--ca \$secrets/certs/client-trust.crt </dev/null
}
EOF
}

has_export() { change "$1" "look for the export of a failed restore" <<<"test -e $loopback_conf -a -d $kept"; }

has_no_store() { change "$1" "check whether the host has a store" <<<"test ! -e $state/data/jetstream"; }

export_access() {
	change "$1" "export users, roles and rooms" <<EOF
$(admin_function)
trap 'rm -rf $kept' EXIT
install -d -m 0700 $kept
admin audit --json >$kept/audit.json
admin export >$kept/access.yaml
sync -f $kept/
trap - EXIT
EOF
}

# save_access sets keeper. It fails if the hosts have stores, but no node can export the access data.
save_access() {
	local node
	if [[ -n $YES ]]; then
		for node in "${NODE_NAMES[@]}"; do
			# shellcheck disable=SC2034 # backup-cluster.sh uses it
			if has_export "$node"; then keeper=$node resumed=1 && return; fi
		done
		if on_each has_no_store "${NODE_NAMES[@]}"; then return; fi
	fi
	for node in "${NODE_NAMES[@]}"; do
		if export_access "$node"; then keeper=$node && return; fi
	done
	return 1
}

# close_to_clients and open_to_clients print shell code that takes effect at the daemon's next start.
# A later EnvironmentFile overrides an earlier one, whereas Environment would not.
close_to_clients() {
	say "install -d -m 0755 $config ${loopback_conf%/*}"
	say "echo UNIBUS_CLIENT_LISTEN=127.0.0.1:${SETTING[CLIENT_PORT]} >$loopback_env"
	# A load balancer must not get a 200 from /readyz while its clients cannot connect.
	say "echo UNIBUS_HTTP_LISTEN=127.0.0.1:${SETTING[HTTP_PORT]} >>$loopback_env"
	if [[ -n ${SETTING[LEAFNODE_PORT]:-} ]]; then
		say "echo UNIBUS_LEAFNODE_LISTEN=127.0.0.1:${SETTING[LEAFNODE_PORT]} >>$loopback_env"
	fi
	say "{ echo '[Service]'; echo EnvironmentFile=$loopback_env; } >$loopback_conf"
	say "sync -f $loopback_env $loopback_conf"
	say "systemctl daemon-reload"
}

open_to_clients() {
	say "rm -rf $loopback_conf $loopback_env $kept"
	say "systemctl daemon-reload"
}

# apply_access NODE: gives the restored cluster the exported access data.
#
# If the export is from the cluster that was backed up, everything that the export lacks was deleted,
# and --prune deletes it again. But the export may be from a new cluster, which never had the backup's
# users. Then only the deletions in its audit trail are repeated. The trail's first record tells the
# two apart, unless the trail has dropped that record, which takes a long-lived cluster.
apply_access() {
	{
		admin_function
		say "cd $kept"
		cat <<'EOF'
deleted() { # KIND: prints the names whose last record in the trail is a deletion
	sed -nE 's/.*"what":"'"$1"'s\.([a-z]+)".*"bucket":"UNIBUS_'"$1"'s","name":"([^"]+)".*/\2 \1/p' audit.json |
		tac | LC_ALL=C sort -s -u -k1,1 | sed -n 's/ delete$//p'
}
delete_again() {
	local kind name answer code=0
	for kind in room user role; do
		for name in $(deleted $kind); do
			answer=$(admin $kind delete "$name" 2>&1) || [[ $answer == *'(not_found)'* ]] ||
				{ echo "$answer" >&2; code=1; }
		done
	done
	return $code
}
admin audit --json >restored-audit.json
first=$(head -n 1 audit.json) prune=
if [[ -n $first && ($first != '{"seq":1,'* || $first == "$(head -n 1 restored-audit.json)") ]]; then prune=--prune; fi
delete_again 2>/dev/null || true # frees keys that other users have now; the owner of a room must wait
# An export omits "disabled: false", without which a user who was disabled in the backup would stay so.
sed 's/^    nkey: /    <<: {disabled: false}\n&/' access.yaml >enabling.yaml
admin apply -f enabling.yaml $prune
delete_again
EOF
	} | change "$1" "apply the users, roles and rooms from before the restore"
}

explain_closed() {
	cat <<EOF
The nodes accept clients only on loopback, because revoked permissions may be back. Run this restore
again. Or correct the permissions on $keeper, where $kept/access.yaml has the wanted ones,
then run this as root on every host, and then "deploy-cluster.sh restart":
    rm -rf $loopback_conf $kept && systemctl daemon-reload
EOF
}
