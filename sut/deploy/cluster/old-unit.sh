# shellcheck shell=bash
# Hosts that the kit of release 5da7d72 installed. They have another unit, and their settings and
# keys are in /opt/unibus. lib.bash sources this file; do not run it.
#
# A host can have both units: after an interrupted migration, or after the kit of release a09a63c
# added its own. The functions print shell code for a host.

# shellcheck disable=SC2154 # lib.bash sets prefix, config and service
readonly old_service=membershipd-cluster.service old_settings=$prefix/cluster.env old_secrets=$prefix/secrets
readonly units=/etc/systemd/system

# find_unit sets "unit" and "secrets" to those of the host's daemon: the old ones while the old unit
# exists, unless only the new one runs.
find_unit() {
	use_new_unit
	cat <<EOF
if test -e $units/$old_service &&
	{ systemctl is-active --quiet $old_service || ! systemctl is-active --quiet $service; }; then
	unit=$old_service secrets=$old_secrets PATH=$prefix/current:\$PATH
fi
EOF
}

# use_new_unit begins a migration, and drop_other_unit completes it.
use_new_unit() { say "unit=$service secrets=$config/secrets"; }

# drop_other_unit leaves "unit" as the only one that can start a daemon. After use_new_unit it stops
# the daemon of the old unit.
drop_other_unit() {
	cat <<EOF
if test \$unit = $old_service; then
	if test -e $units/$service; then systemctl disable --quiet --now $service; fi
elif test -e $units/$old_service; then
	ln -sfn $prefix/current/membershipd /usr/local/bin/membershipd
	for f in $units/$old_service.d/*.conf; do
		test -e "\$f" || continue
		install -d -m 0755 $units/$service.d
		if test -e "$units/$service.d/\${f##*/}"; then
			echo "\$f no longer applies: $service has a drop-in of that name"
		else
			cp -a "\$f" $units/$service.d/
			echo "copied \$f to $units/$service.d"
		fi
	done
	systemctl disable --quiet --now $old_service
	rm $units/$old_service
	systemctl daemon-reload
	echo "$old_service is now $service, with settings and keys in $config"
fi
EOF
}

# drop_old_files removes the settings and keys of an old unit that is gone. Files that the kit did
# not put there stay.
drop_old_files() {
	cat <<EOF
if test -e $old_settings && ! test -e $units/$old_service; then
	rm -rf $old_secrets/{cluster.pass,first-admins.json,static.keys,certs,certs-*}
	if test -d $old_secrets; then rmdir --ignore-fail-on-non-empty $old_secrets; fi
	rm $old_settings
fi
EOF
}

# left_down succeeds if a migration began, and no daemon runs.
left_down() { say "test -e $old_settings && test -e $units/$service && ! systemctl is-active --quiet \$unit"; }

# note_old_unit prints a line for the action status.
note_old_unit() {
	say "if test -e $units/$old_service; then echo 'has $old_service: upgrade or config moves it to $service'; fi"
}
