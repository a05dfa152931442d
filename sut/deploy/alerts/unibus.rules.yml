# Prometheus alert rules for a unibus cluster.
#
# Scrape /metrics of all nodes of a cluster with one job whose name begins with "unibus". A second
# cluster needs a second job. The annotation "summary" says what is wrong, "runbook" what to do.
# The manual's page docs/troubleshoot.md has, or links to, each section that a runbook quotes.
groups:
  - name: unibus-cluster
    rules:
      - alert: UnibusNoNodeHealthy
        # Nodes that serve and only wait for a stream do not count. Releases before 0.3.0 lack unibus_serves.
        expr: max by (job) (unibus_serves or unibus_ready) == 0 or sum by (job) (up{job=~"unibus.*"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: No node of {{ $labels.job }} is healthy.
          runbook: >-
            Run "deploy-cluster.sh status": it lists what is wrong with each node. Start nodes that
            are down. If all run, look at the network between them. A new cluster needs all of its
            nodes for the first start.

      - alert: UnibusQuorumLost
        expr: unibus_quorum_have < unibus_quorum_need
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} reaches {{ $value }} nodes, itself included. That is no majority.
          runbook: >-
            Messages still flow between clients, but nothing can be stored or changed. Run
            "deploy-cluster.sh status". Start the nodes that are down. If only this node fires, its
            network is cut. Do not delete data: a majority of the present stores must come back.

      - alert: UnibusLeadersDiffer
        expr: count by (job) (count by (job, leader) (unibus_meta_leader == 1)) > 1 or sum by (job) (unibus_is_meta_leader) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The nodes of {{ $labels.job }} name {{ $value }} different meta leaders.
          runbook: >-
            Some nodes cannot reach each other. Run "membershipd status" against each node, and
            compare the rows "leader" and "nodes". Repair the network. Change no users and no
            streams until all nodes name the same leader.

      - alert: UnibusDegraded
        expr: max by (job) (unibus_posture_degraded) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.job }} works, but may stop if one more node fails.'
          runbook: >-
            Run "deploy-cluster.sh status": the row "data" names the cause. Start the missing
            node, or replace its host. If the row says "R1", run "membershipd scale --replicas 3".
            Do not upgrade or restart nodes before this is resolved.

      - alert: UnibusMixedVersions
        expr: count by (job) (count by (job, version) (unibus_info)) > 1
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: The nodes of {{ $labels.job }} run {{ $value }} different versions.
          runbook: >-
            An upgrade did not finish. Run "deploy-cluster.sh upgrade" again, with the new binary or
            with the old one to go back.

  - name: unibus-node
    rules:
      - alert: UnibusNodeDown
        expr: up{job=~"unibus.*"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot reach {{ $labels.instance }}.
          runbook: >-
            Run "systemctl status membershipd" and "journalctl -u membershipd -n 50" on that host.
            Once it runs, the node catches up by itself. If the host is lost, follow "Replace a dead
            host".

      - alert: UnibusNodeUnhealthy
        expr: unibus_ready == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} runs, but is not healthy.'
          runbook: >-
            Run "deploy-cluster.sh status", or read /healthz of that node. Both list the reasons,
            one on a line.

      - alert: UnibusNodeRestarting
        expr: changes(process_start_time_seconds{job=~"unibus.*"}[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} restarted {{ $value }} times in 30 minutes.'
          runbook: >-
            Run "journalctl -u membershipd -p err -n 20" on that host: the last error before each
            restart is the reason. "JetStream was disabled" means that the disk is full or broken.

      - alert: UnibusPeerUnreachable
        expr: unibus_peer_seen_seconds > 10 or unibus_peer_seen_seconds == -1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} last heard from {{ $labels.peer }} {{ $value }} s ago (-1:
            never).
          runbook: >-
            If {{ $labels.peer }} is down, start it. If it runs, check that ROUTE_PORT is open
            between the two hosts in both directions, and run "generate-cluster-certs.sh --check".

      - alert: UnibusClocksDiffer
        expr: abs(unibus_clock_ahead_seconds) > 10
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            The clocks of {{ $labels.instance }} and {{ $labels.peer }} differ by {{ $value }} s.
          runbook: >-
            Streams with a maximum age may delete messages too early on the node whose clock is
            ahead. Run "timedatectl" on all hosts to find the wrong clock, and correct it now. Then
            follow "A clock was wrong".

      - alert: UnibusHealthCheckStalled
        expr: unibus_judgement_age_seconds > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} last checked its own health {{ $value }} s ago. It should do so
            every second.
          runbook: >-
            The process gets no CPU time, or its disk hangs. Run "top" and "iostat -x 1" on that
            host. If both are idle, run "systemctl kill -s QUIT membershipd": this writes all
            goroutines to the journal and restarts the node.

      - alert: UnibusFileDescriptors
        expr: process_open_fds{job=~"unibus.*"} / process_max_fds > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.
          runbook: >-
            Every connection takes one. Look at unibus_connections: a client that connects again and
            again is the usual cause. Otherwise raise LimitNOFILE in the unit.

  - name: unibus-store
    rules:
      - alert: UnibusWritesFail
        expr: unibus_probe_age_seconds > 30 or unibus_probe_age_seconds == -1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The last successful test write from {{ $labels.instance }} was {{ $value }} s ago (-1:
            never).
          runbook: >-
            Run "deploy-cluster.sh status". It lists the reasons below each unhealthy node. If they
            say "no quorum", start the missing nodes. Otherwise look for a host whose disk is too
            slow ("iostat -x 1").

      - alert: UnibusWritesUnstable
        expr: increase(unibus_probe_failures_total[10m]) > 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} test writes from {{ $labels.instance }} failed within 10 minutes.'
          runbook: >-
            Disks stall, or leaders change too often. Run "iostat -x 1" on all hosts, and look for
            packet loss between them.

      - alert: UnibusMessagesLost
        expr: unibus_store_lost > 0
        labels:
          severity: critical
        annotations:
          summary: Messages of {{ $value }} streams are lost, or are only on {{ $labels.instance }}.
          runbook: >-
            "membershipd status" names them in the lines LOST. Follow "Messages are lost".

      - alert: UnibusReplicaDiffers
        expr: unibus_replicas_differ > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has a replica that differs from the others, and has not resynced it.'
          runbook: >-
            "membershipd status" names it, and says what the node waits for. Follow "Replicas differ".

      - alert: UnibusMessagesKeptAside
        expr: unibus_replicas_kept_files > 0
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has resynced a replica that had messages which its leader lacked.'
          runbook: >-
            The stream may have lost them. "membershipd status" names their file. Follow "Replicas differ".

      - alert: UnibusStoreDamaged
        expr: unibus_store_damaged == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has found damage in its store, and has not repaired it.'
          runbook: >-
            "membershipd status" says what the node waits for. Follow "A store is damaged".

      - alert: UnibusScrubOverdue
        expr: >-
          time() - (unibus_scrub_last_pass_timestamp_seconds > 0)
          > (unibus_scrub_interval_seconds > 0) + 7 * 86400
        labels:
          severity: warning
        annotations:
          summary: The scrub of {{ $labels.instance }} is more than a week late.
          runbook: >-
            Damage may go unnoticed. "membershipd status" shows the progress. Raise --scrub-rate, or
            look for warnings of the scrub in the node's log.

      - alert: UnibusStoreRepaired
        # The number stays until the next start. Older repairs are no news.
        expr: unibus_store_repaired > 0 and on (job, instance) time() - process_start_time_seconds < 86400
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} found {{ $value }} damaged streams or Raft logs when it started,
            and repaired them.
          runbook: >-
            Nothing is lost. The usual cause is a failing disk: run "smartctl -a" and "dmesg" on that
            host. If it happens again, follow "Replace a dead disk". "membershipd status" names what
            was repaired.

      - alert: UnibusBackupOld
        expr: time() - max by (job) (unibus_last_backup_timestamp_seconds) > 2 * 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old.
          runbook: >-
            Run "journalctl -u membershipd-backup -n 50" on the hosts of BACKUP_NODE: the last error
            is the reason, such as a nearly full disk. Without such nodes, follow "Backup and restore".
            Backups with --stream do not count.

      - alert: UnibusMirrorBehind
        expr: unibus_mirror_seen_seconds > 60 or unibus_mirror_seen_seconds == -1 or min_over_time(unibus_mirror_behind[5m]) > 1000
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            The mirror of {{ $labels.stream }} on {{ $labels.instance }} is behind, or does not hear of
            the other site.
          runbook: >-
            What is stored now is lost if the other site fails. Run "membershipd mirror list" at both
            sites. If the mirror is not connected, look at the nodes of the first site and at
            LEAFNODE_PORT between the sites. If it stays behind, the connection is too slow.

      - alert: UnibusReplicaNotCurrent
        expr: unibus_bucket_current == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            The replica of {{ $labels.bucket }} on {{ $labels.instance }} is behind, or the bucket
            has no leader.
          runbook: >-
            A node that was down catches up within seconds. If this one does not, run
            "deploy-cluster.sh status" and read the reasons below the node. If only this replica
            stays behind, follow "Rebuild a node from the others".

      - alert: UnibusReplicasMissing
        expr: unibus_bucket_replicas < on (job, instance) group_left () unibus_bucket_want_replicas
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.bucket }} has only {{ $value }} replicas.'
          runbook: >-
            Start the nodes that are down. The cluster then adds the missing replicas by itself.
            /healthz of the meta leader says what it waits for.

      - alert: UnibusReplicaLag
        expr: unibus_bucket_lag > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            A replica of {{ $labels.bucket }} is {{ $value }} entries behind, as
            {{ $labels.instance }} sees it.
          runbook: >-
            One host is slower than the others. Compare CPU ("top"), disk ("iostat -x 1") and
            network of all hosts.

      - alert: UnibusBucketFilling
        # The audit stream is meant to be full: it then drops its oldest records.
        expr: unibus_bucket_bytes{bucket!="UNIBUS_AUDIT"} / unibus_bucket_max_bytes > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The bucket {{ $labels.bucket }} is {{ $value | humanizePercentage }} full.
          runbook: >-
            At 90 % the cluster refuses new users, roles, rooms and settings; it still changes and
            disables existing ones. Find out what adds so many records ("membershipd user list"),
            and stop it.

      - alert: UnibusCatchupSnapshots
        expr: increase(unibus_catchup_snapshots_total[1h]) > 10
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} took {{ $value }} snapshots within an hour to help replicas catch
            up.
          runbook: >-
            One after a restart is normal. So many mean that a replica falls behind again and again.
            Look at disk and network of the other hosts.

  - name: unibus-data
    rules:
      - alert: UnibusStreamsUnavailable
        expr: max by (job) (unibus_data_leaderless + unibus_data_no_quorum and unibus_serves == 1) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} streams or consumers of {{ $labels.job }} have no leader.'
          runbook: >-
            Run "membershipd status": the lines below "data" name them and their nodes. Start those
            nodes with their present data. A node that is rebuilt comes back without the streams of
            which it had the only replica.

      - alert: UnibusStreamsBehind
        expr: unibus_data_behind > 0 or unibus_data_examined == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} lacks a current replica of some streams or consumers.'
          runbook: >-
            Run "membershipd status": it names them and shows how far each copy is. After a rebuild
            large streams take this long. Stop no other node until it says "any node can fail". If
            nothing moves, look at the disk and the log of this node.

      - alert: UnibusStreamsUnreplicated
        expr: max by (job) (unibus_data_unreplicated) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} streams or consumers of {{ $labels.job }} stop if one node fails.'
          runbook: >-
            They have one or two replicas, and "membershipd status" names them. Give each three, for
            example with "nats stream edit NAME --replicas 3". Silence this alert if you want them so.

      - alert: UnibusSpaceLow
        # From 80 % of a limit, and from 90 % of the disk.
        expr: unibus_limit_bytes / unibus_limit_max_bytes and unibus_limit_state == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} is at {{ $value | humanizePercentage }} of the limit
            "{{ $labels.limit }}".
          runbook: >-
            Publishes fail at the limit. "membershipd status" shows the sizes below "space". Delete
            messages or give streams a maximum age or size. Or raise --max-store (for "streams" and
            "store") or --max-memory on all nodes, or enlarge the disk.

      - alert: UnibusSpaceExhausted
        expr: unibus_limit_state == 2
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} has reached the limit "{{ $labels.limit }}": publishes fail.'
          runbook: >-
            "membershipd status" shows the sizes below "space". Purge or delete streams. Or raise
            --max-store (for "streams" and "store") or --max-memory on one node after the other, or
            free space on the disk. If only one disk is short, its node steps out and writes go on.

  - name: unibus-api
    rules:
      - alert: UnibusAPIUnavailable
        expr: >-
          sum by (job, instance) (rate(unibus_api_requests_total{code=~"unavailable|unknown"}[5m]))
          / sum by (job, instance) (rate(unibus_api_requests_total[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} cannot carry out {{ $value | humanizePercentage }} of the
            requests to the control API.
          runbook: >-
            The usual cause is a lost quorum: run "deploy-cluster.sh status". A request that failed
            with "unavailable" changed nothing. After "unknown", look whether the change was made
            before you repeat it.

      - alert: UnibusAPISlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(unibus_api_request_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            1 % of the requests to the control API on {{ $labels.instance }} take more than
            {{ $value }} s.
          runbook: >-
            Every change waits for the disks of two hosts. Run "iostat -x 1" on all hosts, then
            measure the network between them.

      - alert: UnibusAPIDenied
        expr: increase(unibus_api_requests_total{code="denied"}[15m]) > 50
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} denied {{ $value }} requests to {{ $labels.endpoint }} within 15
            minutes.
          runbook: >-
            A program uses a key whose role does not allow this, or a user tries what is forbidden.
            Run "journalctl -u membershipd" on that host: each denial names the key. "membershipd
            user disable NAME" ends all connections of a user.

  - name: unibus-access
    rules:
      - alert: UnibusUsersNotLoaded
        expr: unibus_users_loaded == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} has not loaded the users since it started.'
          runbook: >-
            Until it has, it accepts the users that it knew before the restart. It needs a quorum to
            load them: run "deploy-cluster.sh status" and start the missing nodes.

      - alert: UnibusUsersStale
        expr: unibus_users_age_seconds > 30 or unibus_users_age_seconds == -1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.instance }} last verified its list of users {{ $value }} s ago (-1: never).
          runbook: >-
            A user that was disabled since then can still log in on this node. After
            --auth-max-staleness (5 minutes by default), the node stops serving users. Repair its
            connection to the other nodes. If you had to lock out a user, stop this node now:
            "systemctl stop membershipd".

      - alert: UnibusUsersDiffer
        expr: max by (job, bucket) (unibus_users_applied_revision) - min by (job, bucket) (unibus_users_applied_revision) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The nodes of {{ $labels.job }} apply different revisions of {{ $labels.bucket }}.
          runbook: >-
            A change of users or permissions has not reached every node. The node with the lowest
            unibus_users_applied_revision is behind: look at its network and its journal.

      - alert: UnibusRecordsIgnored
        expr: unibus_quarantined_records > 0
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} ignores {{ $value }} records of users, roles or rooms that it
            cannot read.
          runbook: >-
            These users and roles have no permissions on this node. /statusz lists the records with
            the reasons. If the nodes run different versions, finish the upgrade. Otherwise find out
            what wrote the records: only the control API should.

      - alert: UnibusPermissionsOff
        expr: unibus_enforce == 0
        labels:
          severity: critical
        annotations:
          summary: On {{ $labels.instance }} every client may do everything.
          runbook: >-
            The node runs with UNIBUS_ENFORCE=false. Run "deploy-cluster.sh config", which installs
            the right settings and restarts it.

  - name: unibus-tls
    rules:
      - alert: UnibusCertificateExpires
        expr: unibus_tls_not_after_seconds - time() < 14 * 86400
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: >-
            The {{ $labels.kind }} for {{ $labels.listener }} on {{ $labels.instance }} expires in
            {{ $value | humanizeDuration }}.
          runbook: >-
            Run "generate-cluster-certs.sh --rotate" and "deploy-cluster.sh certs". Nothing
            restarts. For a CA, follow "Replace a CA".

      - alert: UnibusCertificateExpired
        expr: unibus_tls_not_after_seconds - time() < 0
        labels:
          severity: critical
        annotations:
          summary: >-
            The {{ $labels.kind }} for {{ $labels.listener }} on {{ $labels.instance }} has expired.
            New connections fail.
          runbook: >-
            Run "generate-cluster-certs.sh --rotate" and "deploy-cluster.sh certs" now. Do not
            restart nodes before: connections that are open still work, and a restart would close
            them.

      - alert: UnibusCertificateRejected
        expr: unibus_tls_reload_failed == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            {{ $labels.instance }} cannot use the new certificate files for {{ $labels.listener }},
            and keeps the old ones.
          runbook: >-
            Run "journalctl -u membershipd -n 50" on that host for the reason. Then run
            "generate-cluster-certs.sh --check" and "deploy-cluster.sh certs".

      - alert: UnibusPlainText
        expr: unibus_tls_enabled == 0
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} does not encrypt connections of {{ $labels.listener }}.'
          runbook: >-
            Everyone on the network can read them. Run "deploy-cluster.sh config", which installs
            settings and certificates and restarts the node.
