#!/bin/sh
# The node is never started or restarted here: an upgrade of all hosts at once would stop the
# cluster.
set -e
systemd-sysusers membershipd.conf
install -d -o unibus -g unibus -m 0700 /etc/unibus/secrets
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl is-enabled --quiet membershipd-backup.timer &&
		! grep -qsE '^BACKUP_OPTIONS=.*--(recipient|plain)' /etc/unibus/backup.env; then
		echo "If the store is encrypted, nightly backups fail until /etc/unibus/backup.env has --recipient or --plain."
	fi
	if systemctl is-active --quiet membershipd; then
		echo "membershipd still runs the old version. Restart one node at a time: systemctl restart membershipd"
		echo "Before each restart, /healthz of all other nodes must answer 200."
		settings=/etc/unibus/membershipd.env
		if ! grep -qs '^UNIBUS_NO_TLS=' $settings &&
			! { grep -qs '^UNIBUS_TLS_CERT=.' $settings && grep -qs '^UNIBUS_CLUSTER_TLS_CERT=.' $settings; }; then
			echo "Without certificates for clients and routes, the node now refuses to listen beyond loopback."
			echo "Before the restart, add certificates or UNIBUS_NO_TLS=true to $settings."
		fi
	else
		echo "Edit /etc/unibus/membershipd.env, then: systemctl enable --now membershipd"
	fi
fi
