# The known bugs of nats-server. The type Bug explains the fields, and docs/known-bugs.md lists the sources.
# Severities, features and losses are model-labelled. After a change, regenerate that page:
#
#     go test ./scenarios/regress -run KnownBugsPage -update
#
# A bug that has neither an upstream report nor a finding file links to its own row, docs/known-bugs.md#ID.

# The last release of each line that the table was compared with, and numbers that were left out.
newest: [v2.10.29, v2.11.17, v2.12.15, v2.14.11, v2.15.4]
unreleased: [v2.10.13, v2.10.15, v2.11.13, v2.12.13]

bugs:

# The track record.

- id: 6888
  what: an R3 stream disappears when all nodes are killed and restarted
  loses: true
  link: https://github.com/nats-io/nats-server/issues/6888
  releases: [v2.10.17..v2.10.23]
  estimated: true
  severity: critical
  needs: [replicas]
  shown: [v2.10.22]
  clean: [v2.10.23, v2.15.2]

- id: 4320
  what: compare-and-set on a replicated bucket is not serialized
  loses: true
  link: https://github.com/nats-io/nats-server/issues/4320
  releases: [v2.9.0..v2.9.25]
  estimated: true
  severity: critical
  needs: [replicas, per-subject]
  shown: [v2.9.20]
  clean: [v2.9.25]

- id: forgotten
  what: an R3 stream is lost when nodes are killed one at a time, faster than they catch up
  loses: true
  link: https://github.com/nats-io/nats-server/issues/5644
  releases: [v2.10.17..v2.10.23]
  estimated: true
  severity: critical
  needs: [replicas]
  shown: [v2.10.17]
  clean: [v2.10.23]

- id: 5644
  what: a bucket's replicas diverge when its leader is killed during compare-and-set writes
  loses: true
  link: https://github.com/nats-io/nats-server/issues/5644
  releases: [v2.10.17..v2.12.0]
  estimated: true
  severity: critical
  needs: [replicas, per-subject]
  shown: [v2.10.24]
  clean: [v2.12.0]

- id: 7549-flip
  what: one flipped bit in a block hides acknowledged messages
  loses: true
  link: https://github.com/nats-io/nats-server/issues/7549
  releases: [v2.12.1..]
  estimated: true
  shown: [v2.12.1, v2.15.2]
  credit: Jepsen NATS 2.12.1

- id: 7549-truncate
  what: a truncated block hides acknowledged messages
  loses: true
  link: https://github.com/nats-io/nats-server/issues/7549
  releases: [v2.12.1..]
  estimated: true
  shown: [v2.12.1, v2.15.2]
  credit: Jepsen NATS 2.12.1

- id: 7556
  what: streams are deleted as orphans after one flipped bit in a meta group snapshot
  loses: true
  link: https://github.com/nats-io/nats-server/issues/7556
  releases: [v2.9.0..v2.14.0]
  estimated: true
  severity: note
  needs: [jetstream, cluster]
  shown: [v2.12.1]
  clean: [v2.14.9, v2.15.2]
  credit: Jepsen NATS 2.12.1

- id: 7564
  what: acknowledged messages since the last sync are lost when the power fails on all nodes
  remedy: "set 'sync_interval: always'"
  loses: true
  link: https://github.com/nats-io/nats-server/issues/7564
  releases: [v2.12.1..]
  estimated: true
  shown: [v2.15.2]
  credit: Jepsen NATS 2.12.1

- id: 7567
  what: acknowledged messages are lost when the power fails on one node while another is down
  remedy: "set 'sync_interval: always'"
  loses: true
  link: https://github.com/nats-io/nats-server/issues/7567
  releases: [v2.12.1..]
  estimated: true
  shown: [v2.15.2]
  credit: Jepsen NATS 2.12.1

- id: 7594
  what: a node that was paused under load drops messages while it catches up
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7594
  releases: [v2.12.0..v2.12.3]
  severity: critical
  needs: [replicas, file]
  shown: [v2.12.1]
  clean: [v2.12.3, v2.15.2]
  credit: Jepsen NATS 2.12.1

- id: 5840
  what: an unreplicated bucket accepts a compare-and-set of a key that does not exist
  loses: true
  link: https://github.com/nats-io/nats-server/issues/5840
  releases: [v2.10.19..v2.10.20]
  severity: critical
  needs: [per-subject]
  shown: [v2.10.19]
  clean: [v2.10.20]

- id: edited
  what: a new R3 stream that was updated is deleted when all nodes are killed and restarted
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7540
  releases: [v2.12.1..v2.12.3]
  estimated: true
  severity: critical
  needs: [replicas]
  shown: [v2.12.1]
  clean: [v2.12.3]

- id: 6753
  what: a stream with first_seq set is empty after a clean restart
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6753
  releases: [v2.10.0..v2.10.28, v2.11.0..v2.11.2]
  severity: critical
  needs: [file, first-seq]
  shown: [v2.11.1]
  clean: [v2.11.2, v2.15.2]

- id: 3272
  what: a work queue accepts a duplicate of a job that was completed before the nodes were killed
  remedy: "set 'sync_interval: always'"
  link: https://github.com/nats-io/nats-server/issues/3272
  releases: [v2.15.2..]
  estimated: true
  shown: [v2.15.2]

- id: 8036
  what: messages whose ack was confirmed before the last sync are redelivered after a power failure
  remedy: "set 'sync_interval: always'"
  link: https://github.com/nats-io/nats-server/issues/8036
  releases: [v2.15.2..]
  estimated: true
  shown: [v2.15.2]

- id: catch-up
  what: a leader that took requests while it was isolated lags for minutes after the partition heals
  link: docs/known-bugs.md#catch-up
  releases: [v2.15.2..]
  estimated: true
  shown: [v2.15.2]
  clean: [membershipd]
  credit: found with this harness

- id: clock-age
  what: a node whose clock is ahead expires messages too early from its local replicas
  loses: true
  link: docs/known-bugs.md#clock-age
  releases: [v2.15.2..]
  estimated: true
  shown: [v2.15.2]
  clean: [membershipd]
  credit: found with this harness

- id: healthz-alone
  what: a leader's /healthz still returns 200 for 10 to 20 s after it has lost its peers
  link: docs/known-bugs.md#healthz-alone
  shown: [v2.15.2, v2.15.3]
  clean: [membershipd]
  credit: found with this harness

- id: stale-reads
  what: a client does not read its own acknowledged write through the default KV read
  link: https://docs.nats.io/nats-concepts/jetstream/key-value-store
  shown: [v2.15.2]

- id: mirror-reads
  what: default reads of a mirrored bucket miss acknowledged writes for 40 s
  link: docs/known-bugs.md#mirror-reads
  shown: [v2.15.2]
  clean: [membershipd]
  credit: found with this harness

- id: rollup
  what: a client that may write one key deletes the whole bucket
  loses: true
  link: docs/known-bugs.md#rollup
  shown: [v2.15.2]
  clean: [membershipd]
  credit: found with this harness

- id: expected-id
  what: one publish rejected for its Nats-Expected-Last-Msg-Id stops all replicas of a stream
  link: docs/known-bugs.md#expected-id
  releases: [v2.15.2..]
  shown: [v2.15.2]
  clean: [v2.12.1]
  credit: found with this harness

- id: placement
  what: creating a replicated stream fails for up to ten seconds after connections between nodes broke
  link: docs/known-bugs.md#placement
  shown: [v2.15.2]
  clean: [membershipd]
  credit: found with this harness

- id: scaled
  what: a stream that was scaled up under load cannot elect a leader after all nodes were killed
  loses: true
  link: docs/known-bugs.md#scaled
  releases: [v2.15.3..]
  shown: [v2.15.3]
  clean: [membershipd]
  credit: found with this harness

- id: fsync-restart
  what: a power failure loses messages that were acknowledged after a failed fsync
  loses: true
  link: docs/known-bugs.md#fsync-restart
  releases: [v2.15.3..]
  shown: [v2.15.3]
  clean: [membershipd]
  credit: found with this harness

- id: 6766
  what: a JWT update that lowers the connection limit leaves the account's streams without responders
  link: https://github.com/nats-io/nats-server/issues/6766
  releases: [v2.9.0..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [jetstream, operator]
  shown: [v2.11.1]
  clean: [v2.11.2]

- id: 7760
  what: an interest stream drops messages after a consumer got one more filter
  loses: true
  link: https://github.com/nats-io/nats-server/issues/7760
  releases: [v2.10.0..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: critical
  needs: [replicas, interest, filters]
  shown: [v2.12.3]
  clean: [v2.12.4]

- id: 8316
  what: a reply from an imported service does not reach another leaf node
  link: https://github.com/nats-io/nats-server/issues/8316
  releases: [v2.9.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [leafnodes, cluster]
  shown: [v2.12.3]
  clean: [v2.14.3]

- id: 8346
  what: a stream misses the first messages of a source that was recreated
  loses: true
  link: https://github.com/nats-io/nats-server/issues/8346
  releases: [v2.10.16..v2.15.0]
  estimated: true
  severity: warning
  needs: [sources]
  shown: [v2.14.3]
  clean: [v2.15.3]

- id: 8423
  what: schedules in a work queue disappear when an earlier schedule fires
  loses: true
  link: https://github.com/nats-io/nats-server/issues/8423
  releases: [v2.14.0..v2.14.6]
  severity: warning
  needs: [workqueue, schedules]
  shown: [v2.14.3]
  clean: [v2.15.3]

- id: 5865
  what: a mirror with one replica stops at a message with Nats-Expected-Stream
  link: https://github.com/nats-io/nats-server/issues/5865
  releases: [v2.10.0..v2.11.5]
  estimated: true
  severity: warning
  needs: [mirror]
  shown: [v2.11.2]
  clean: [v2.12.3]

- id: 6894
  what: a reply from a leaf node with permissions does not reach another cluster
  link: https://github.com/nats-io/nats-server/issues/6894
  releases: [v2.9.0..v2.11.5]
  estimated: true
  severity: warning
  needs: [leafnodes, gateways]
  shown: [v2.11.2]
  clean: [v2.12.3]

- id: 8003
  what: a stream that gets more replicas and a new subject in one update accepts no publishes to that subject
  link: https://github.com/nats-io/nats-server/pull/8003
  releases: [v2.9.0..v2.12.7]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]
  shown: [v2.12.4]
  clean: [v2.14.3]

- id: 8431
  what: a filtered source removes messages with other subjects from a work queue
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8431
  releases: [v2.14.0..v2.14.6]
  severity: critical
  needs: [workqueue, sourced]
  shown: [v2.14.3]
  clean: [v2.15.3]

- id: 6759
  what: a mirror with one subject transform does not start if its account may read only that subject
  link: https://github.com/nats-io/nats-server/pull/6759
  releases: [v2.10.0..v2.11.2]
  estimated: true
  severity: note
  needs: [mirror]
  shown: [v2.11.1]
  clean: [v2.11.2]

- id: 8630
  what: a source in another account stops after 2 MB
  remedy: export and import $JS.FC.> too
  link: https://github.com/nats-io/nats-server/issues/8630
  releases: [v2.15.3..]
  estimated: true
  shown: [v2.15.3]

- id: 7481
  what: an R2 stream accepts no writes while one replica is down, although other nodes have room
  link: https://github.com/nats-io/nats-server/issues/7481
  shown: [v2.12.3]

- id: lame-duck
  what: publishes fail during a rolling restart with lame duck mode
  remedy: let clients repeat a failed publish
  link: https://github.com/nats-io/nats.py/issues/751
  releases: [v2.12.3..]
  estimated: true
  shown: [v2.12.3]

# Security advisories.

- id: CVE-2020-26521
  what: an account crashes the server with a crafted user JWT
  link: https://advisories.nats.io/CVE/CVE-2020-26521.txt
  releases: [v2.0.0..v2.1.9]
  severity: warning
  needs: [operator]

- id: CVE-2020-26892
  what: expired and revoked credentials are not always rejected
  link: https://advisories.nats.io/CVE/CVE-2020-26892.txt
  releases: [v2.0.0..v2.1.9]
  severity: critical
  needs: [operator]

- id: CVE-2020-28466
  what: a cycle of imports between accounts crashes the server
  link: https://advisories.nats.io/CVE/CVE-2020-28466.txt
  releases: [v2.0.0..v2.2.0]
  severity: warning
  needs: [operator]

- id: CVE-2021-3127
  what: an account can import private subjects with another account's token
  link: https://advisories.nats.io/CVE/CVE-2021-3127.txt
  releases: [v2.0.0..v2.2.0]
  severity: critical
  needs: [operator]

- id: CVE-2021-32026
  what: TLS that is configured with flags allows all of Go's cipher suites
  link: https://advisories.nats.io/CVE/CVE-2021-32026.txt
  releases: [v2.0.0..v2.2.3]
  severity: note
  needs: [tls]

- id: CVE-2022-24450
  what: any user can enter any account, including the system account
  link: https://advisories.nats.io/CVE/CVE-2022-24450.txt
  releases: [v2.0.0..v2.7.2]
  severity: critical
  needs: [auth]

- id: CVE-2022-26652
  what: restoring a crafted backup can overwrite any file on the server
  link: https://advisories.nats.io/CVE/CVE-2022-26652.txt
  releases: [v2.2.0..v2.7.4]
  severity: critical
  needs: [jetstream]

- id: CVE-2022-28357
  what: a system account user can write any file on the server
  link: https://advisories.nats.io/CVE/CVE-2022-28357.txt
  releases: [v2.2.0..v2.8.0]
  severity: warning
  needs: [operator]

- id: CVE-2022-29946
  what: a queue subscriber with a wildcard receives denied subjects
  link: https://advisories.nats.io/CVE/CVE-2022-29946.txt
  releases: [v2.0.0..v2.8.2]
  severity: warning
  needs: [permissions]

- id: CVE-2022-42708
  what: a user crashes the server with an invalid number of replicas
  link: https://advisories.nats.io/CVE/CVE-2022-42708.txt
  releases: [v2.2.0..v2.9.3]
  severity: warning
  needs: [jetstream]

- id: CVE-2022-42709
  what: an account crashes the server with a cycle of imports
  link: https://advisories.nats.io/CVE/CVE-2022-42709.txt
  releases: [v2.0.0..v2.9.3]
  severity: warning
  needs: [operator]

- id: CVE-2023-47090
  what: anybody can connect if the system account is the only declared account
  link: https://advisories.nats.io/CVE/secnote-2023-01.txt
  releases: [v2.2.0..v2.9.23, v2.10.0..v2.10.2]
  severity: critical
  needs: [authorization-block]

- id: CVE-2023-46129
  what: auth callout requests are encrypted with an all-zero key
  link: https://advisories.nats.io/CVE/secnote-2023-02.txt
  releases: [v2.10.0..v2.10.4]
  severity: warning
  needs: [auth-callout]

- id: CVE-2025-30215
  what: a user of any account can destroy the streams of another account
  link: https://advisories.nats.io/CVE/secnote-2025-01.txt
  releases: [v2.2.0..v2.10.27, v2.11.0..v2.11.1]
  severity: critical
  needs: [jetstream, auth]

- id: CVE-2025-68121
  what: if the server is built with Go before 1.24.13 or 1.25.7, one port may trust another port's CA
  link: https://advisories.nats.io/CVE/secnote-2026-01.txt
  releases: [v2.0.0..v2.11.14, v2.12.0..v2.12.5]
  estimated: true
  severity: note
  needs: [client-certs]

- id: CVE-2026-27571
  what: a compressed websocket frame exhausts the server's memory before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-02.txt
  releases: [v2.2.0..v2.11.12, v2.12.0..v2.12.3]
  severity: critical
  needs: [websocket]

- id: CVE-2026-27889
  what: a crafted websocket frame crashes the server before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-03.txt
  releases: [v2.2.0..v2.11.14, v2.12.0..v2.12.5]
  severity: critical
  needs: [websocket]

- id: CVE-2026-29785
  what: compression on the leaf node port lets anybody crash the server
  link: https://advisories.nats.io/CVE/secnote-2026-04.txt
  releases: [v2.0.0..v2.11.14, v2.12.0..v2.12.5]
  estimated: true
  severity: critical
  needs: [leaf-port]

- id: CVE-2026-33216
  what: monitoring endpoints show the passwords of MQTT clients
  link: https://advisories.nats.io/CVE/secnote-2026-05.txt
  releases: [v2.2.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: CVE-2026-33215
  what: an MQTT client can take over another client's session by using its client ID
  link: https://advisories.nats.io/CVE/secnote-2026-06.txt
  releases: [v2.2.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: CVE-2026-33217
  what: permissions do not apply to subjects below $MQTT
  link: https://advisories.nats.io/CVE/secnote-2026-07.txt
  releases: [v2.2.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: CVE-2026-33246
  what: a leaf node can forge the identity in Nats-Request-Info
  link: https://advisories.nats.io/CVE/secnote-2026-08.txt
  releases: [v2.0.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [leaf-port]

- id: CVE-2026-33223
  what: a client can forge the identity in Nats-Request-Info
  link: https://advisories.nats.io/CVE/secnote-2026-09.txt
  releases: [v2.0.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [auth]

- id: CVE-2026-33218
  what: a malformed message on the leaf node port crashes the server before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-10.txt
  releases: [v2.0.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: critical
  needs: [leaf-port]

- id: CVE-2026-33219
  what: a websocket client can fill the server's memory before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-11.txt
  releases: [v2.2.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [websocket]

- id: CVE-2026-33222
  what: a user who may restore one stream can restore under any name
  link: https://advisories.nats.io/CVE/secnote-2026-12.txt
  releases: [v2.2.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [jetstream, permissions]

- id: CVE-2026-33248
  what: verify_and_map maps some unusual certificate names to the wrong user
  link: https://advisories.nats.io/CVE/secnote-2026-13.txt
  releases: [v2.0.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [client-certs]

- id: CVE-2026-33247
  what: the monitoring port shows credentials that were given on the command line
  link: https://advisories.nats.io/CVE/secnote-2026-14.txt
  releases: [v2.0.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [secret-flags]

- id: CVE-2026-33249
  what: a client can send message traces to subjects that it may not publish to
  link: https://advisories.nats.io/CVE/secnote-2026-15.txt
  releases: [v2.11.0..v2.11.15, v2.12.0..v2.12.6]
  estimated: true
  severity: note
  needs: [permissions]

- id: secnote-2026-16
  what: anybody can connect as a route or leaf node without credentials
  link: https://advisories.nats.io/CVE/secnote-2026-16.txt
  releases: [v2.0.0..v2.11.16, v2.12.0..v2.12.7]
  estimated: true
  severity: critical
  needs: [no-auth-user]

- id: secnote-2026-17
  what: a wildcard subscription that overlaps a denied wildcard receives denied subjects
  link: https://advisories.nats.io/CVE/secnote-2026-17.txt
  releases: [v2.0.0..v2.11.16, v2.12.0..v2.12.7]
  estimated: true
  severity: warning
  needs: [permissions]

- id: secnote-2026-18
  what: a queue subscription bypasses a denied subject
  link: https://advisories.nats.io/CVE/secnote-2026-18.txt
  releases: [v2.0.0..v2.11.16, v2.12.0..v2.12.7]
  estimated: true
  severity: warning
  needs: [permissions]

- id: secnote-2026-19
  what: a second INFO on the leaf node port crashes the server before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-19.txt
  releases: [v2.0.0..v2.11.17, v2.12.0..v2.12.8]
  estimated: true
  severity: critical
  needs: [leaf-port]

- id: secnote-2026-20
  what: a leaf node can send message traces to subjects that it may not publish to
  link: https://advisories.nats.io/CVE/secnote-2026-20.txt
  releases: [v2.11.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [leaf-port]

- id: secnote-2026-21
  what: an MQTT client can read the QoS 2 metadata of other sessions
  link: https://advisories.nats.io/CVE/secnote-2026-21.txt
  releases: [v2.2.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: note
  needs: [mqtt]

- id: secnote-2026-22
  what: an MQTT subscription injects commands into connections to other servers
  link: https://advisories.nats.io/CVE/secnote-2026-22.txt
  releases: [v2.2.0..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: critical
  needs: [mqtt]

- id: secnote-2026-23
  what: a JWT with a truncated issuer crashes the server before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-23.txt
  releases: [v2.0.0..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: critical
  needs: [operator]

- id: secnote-2026-24
  what: a client that sends no CONNECT escapes the restrictions of no_auth_user
  link: https://advisories.nats.io/CVE/secnote-2026-24.txt
  releases: [v2.0.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [no-auth-user]

- id: secnote-2026-25
  what: incomplete MQTT packets fill the server's memory before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-25.txt
  releases: [v2.2.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: secnote-2026-26
  what: retained and replayed MQTT messages ignore denied subjects
  link: https://advisories.nats.io/CVE/secnote-2026-26.txt
  releases: [v2.2.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: secnote-2026-27
  what: a websocket request for MQTT crashes a server that has MQTT disabled, before authentication
  link: https://advisories.nats.io/CVE/secnote-2026-27.txt
  releases: [v2.2.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: critical
  needs: [websocket, no-mqtt]

- id: secnote-2026-28
  what: a client crashes the server with a huge offset in a request for the connection list
  link: https://advisories.nats.io/CVE/secnote-2026-28.txt
  releases: [v2.0.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning

# Fixes in the history, by pull request.

- id: 4592
  what: a source copies messages twice after its leader changed
  link: https://github.com/nats-io/nats-server/pull/4592
  releases: [v2.9.0..v2.10.2]
  estimated: true
  severity: warning
  needs: [sources]

- id: 4631
  what: a stream limited to one message per subject keeps too many under load
  link: https://github.com/nats-io/nats-server/pull/4631
  releases: [v2.10.0..v2.10.2]
  estimated: true
  severity: warning
  needs: [file, per-subject]

- id: 4656
  what: keys are not found after a bucket's history was reduced
  loses: true
  link: https://github.com/nats-io/nats-server/pull/4656
  releases: [v2.9.0..v2.10.3]
  estimated: true
  severity: warning
  needs: [file, per-subject]

- id: 4773
  what: a compaction during the periodic sync crashes the server
  link: https://github.com/nats-io/nats-server/pull/4773
  releases: [v2.10.3..v2.10.5]
  estimated: true
  severity: warning
  needs: [file]

- id: 4851
  what: subjects are garbled in memory after a start without a valid index.db
  loses: true
  link: https://github.com/nats-io/nats-server/pull/4851
  releases: [v2.10.6..v2.10.7]
  severity: warning
  needs: [file]

- id: 4853
  what: a lookup by time crashes the server if the last message was deleted
  link: https://github.com/nats-io/nats-server/pull/4853
  releases: [v2.9.0..v2.10.7]
  estimated: true
  severity: warning
  needs: [memory]

- id: 4950
  what: searching for a source's start position can crash the server
  link: https://github.com/nats-io/nats-server/pull/4950
  releases: [v2.10.8..v2.10.9]
  severity: warning
  needs: [sources]

- id: 5008
  what: the ack floor stays behind after the ack of a redelivered message
  link: https://github.com/nats-io/nats-server/pull/5008
  releases: [v2.9.0..v2.10.10]
  estimated: true
  severity: note
  needs: [consumers]

- id: 5009
  what: erasing a message in a compacted block crashes the server
  link: https://github.com/nats-io/nats-server/pull/5009
  releases: [v2.9.0..v2.10.10]
  estimated: true
  severity: warning
  needs: [file]

- id: 5054
  what: a replica that catches up past removed messages is reset, and keys are missing
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5054
  releases: [v2.9.0..v2.10.11]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 5075
  what: a purge by subject moves a consumer with a wider filter past other messages
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5075
  releases: [v2.9.0..v2.10.11]
  estimated: true
  severity: warning
  needs: [consumers]

- id: 5177
  what: lookups by wildcard miss subjects
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5177
  releases: [v2.10.10..v2.10.12]
  severity: warning
  needs: [jetstream]

- id: 5196
  what: acknowledged messages stay on some replicas after a restart
  link: https://github.com/nats-io/nats-server/pull/5196
  releases: [v2.9.0..v2.10.12]
  estimated: true
  severity: warning
  needs: [replicas, interest]

- id: 5227
  what: acknowledged jobs stay in a work queue
  link: https://github.com/nats-io/nats-server/pull/5227
  releases: [v2.9.0..v2.10.14]
  estimated: true
  severity: note
  needs: [workqueue]

- id: 5256
  what: a source rejects messages that have Nats-Expected headers
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5256
  releases: [v2.9.0..v2.10.14]
  estimated: true
  severity: warning
  needs: [sources]

- id: 5266
  what: a filtered consumer skips messages
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5266
  releases: [v2.9.0..v2.10.14]
  estimated: true
  severity: warning
  needs: [file, filters]

- id: 5305
  what: a failed redelivery repeats a message, and its delivery count decreases
  link: https://github.com/nats-io/nats-server/pull/5305
  releases: [v2.9.0..v2.10.14]
  estimated: true
  severity: note
  needs: [consumers]

- id: 5339
  what: long subjects are not found after a similar subject was removed
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5339
  releases: [v2.10.10..v2.10.16]
  severity: warning
  needs: [jetstream]

- id: 5362
  what: a replica never catches up if its stream was created twice at once
  link: https://github.com/nats-io/nats-server/pull/5362
  releases: [v2.9.0..v2.10.16]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 5419
  what: acknowledged messages are redelivered during a rolling restart
  link: https://github.com/nats-io/nats-server/pull/5419
  releases: [v2.9.0..v2.10.16]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 5426
  what: a compaction drops tombstones, so deleted messages can come back
  link: https://github.com/nats-io/nats-server/pull/5426
  releases: [v2.10.0..v2.10.16]
  estimated: true
  severity: warning
  needs: [file]

- id: 5482
  what: a new leader confirms a retried ack, and then redelivers the message
  link: https://github.com/nats-io/nats-server/pull/5482
  releases: [v2.9.0..v2.10.17]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 5497
  what: an empty stream's last sequence decreases at a restart
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5497
  releases: [v2.9.0..v2.10.17]
  estimated: true
  severity: warning
  needs: [file]

- id: 5506
  what: memory replicas fail to catch up during a rolling restart
  link: https://github.com/nats-io/nats-server/pull/5506
  releases: [v2.9.0..v2.10.17]
  estimated: true
  severity: warning
  needs: [replicas, memory]

- id: 5543
  what: a mirror stalls at a gap in its origin
  link: https://github.com/nats-io/nats-server/pull/5543
  releases: [v2.9.0..v2.10.17]
  estimated: true
  severity: warning
  needs: [replicas, mirror]

- id: 5630
  what: a filtered consumer finds no next message although there is one
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5630
  releases: [v2.10.17..v2.10.18]
  severity: warning
  needs: [file, filters]

- id: 5639
  what: a filtered consumer acknowledges other subjects when its leader changes
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5639
  releases: [v2.9.0..v2.10.18]
  estimated: true
  severity: warning
  needs: [acked, filters]

- id: 5687
  what: a Raft group that starts during a shutdown deletes its log
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5687
  releases: [v2.9.0..v2.10.19]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 5697
  what: a work queue drops jobs whose subject has no consumer yet
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5697
  releases: [v2.10.14..v2.10.19]
  estimated: true
  severity: critical
  needs: [workqueue]

- id: 5767
  what: a server with an outdated meta log deletes streams as orphans when it starts
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5767
  releases: [v2.9.0..v2.10.19]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 5893
  what: a stream is recovered wrongly from an outdated index.db
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5893
  releases: [v2.10.0..v2.10.21]
  estimated: true
  severity: warning
  needs: [file, per-subject]

- id: 5912
  what: removing the peer that is the leader deadlocks the server
  link: https://github.com/nats-io/nats-server/pull/5912
  releases: [v2.10.11..v2.10.23]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 5939
  what: a replica whose catch-up fails too often drops its Raft log, and diverges
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5939
  releases: [v2.9.0..v2.10.22]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 5957
  what: a killed leader keeps a Raft entry that never reached a quorum
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5957
  releases: [v2.9.0..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 5986
  what: a replica that finds no leader to catch up from drops its Raft log, and diverges
  loses: true
  link: https://github.com/nats-io/nats-server/pull/5986
  releases: [v2.10.16..v2.10.22]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 5995
  what: a pull consumer stalls on messages that have reached max_deliver
  link: https://github.com/nats-io/nats-server/pull/5995
  releases: [v2.9.0..v2.10.22]
  estimated: true
  severity: warning
  needs: [max-deliver]

- id: 6041
  what: Raft logs ignore the sync interval, so a power failure loses entries
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6041
  releases: [v2.10.0..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas, sync-always]

- id: 6053
  what: a replica that restarts while it catches up never gets the missing messages
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6053
  releases: [v2.9.0..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6061
  what: a server that is stopped while it starts deletes Raft logs
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6061
  releases: [v2.9.0..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6088
  what: a consumer whose creation failed exists on one server
  link: https://github.com/nats-io/nats-server/pull/6088
  releases: [v2.9.0..v2.10.23]
  estimated: true
  severity: note
  needs: [cluster, consumers]

- id: 6111
  what: a replica that catches up deletes one message too many
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6111
  releases: [v2.10.0..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6139
  what: a consumer's leader records deliveries without a quorum, and replicas diverge
  link: https://github.com/nats-io/nats-server/pull/6139
  releases: [v2.9.0..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6140
  what: each replica removes acknowledged messages independently, so the replicas diverge
  link: https://github.com/nats-io/nats-server/pull/6140
  releases: [v2.9.0..v2.11.0]
  estimated: true
  severity: warning
  needs: [replicas, acked]

- id: 6213
  what: a catch-up deletes messages beyond the requested range
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6213
  releases: [v2.10.16..v2.10.23]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6226
  what: the first and last message of a subject are wrong after some removals
  link: https://github.com/nats-io/nats-server/pull/6226
  releases: [v2.9.0..v2.10.24]
  estimated: true
  severity: warning
  needs: [jetstream]

- id: 6291
  what: a queue subscriber on a leaf node gets nothing if the hub limits its subjects
  link: https://github.com/nats-io/nats-server/pull/6291
  releases: [v2.9.0..v2.10.25]
  estimated: true
  severity: warning
  needs: [leafnodes]

- id: 6362
  what: a request to /healthz revives a stream or consumer that was just deleted
  link: https://github.com/nats-io/nats-server/pull/6362
  releases: [v2.9.0..v2.10.25]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 6377
  what: a queue group gets nothing from other clusters after one leaf node left
  link: https://github.com/nats-io/nats-server/pull/6377
  releases: [v2.10.23..v2.10.25]
  estimated: true
  severity: warning
  needs: [leafnodes, gateways]

- id: 6387
  what: a consumer stops redelivering after its leader changed
  link: https://github.com/nats-io/nats-server/pull/6387
  releases: [v2.9.0..v2.10.25]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6415
  what: a retry of a publish that was dropped in an election counts as a duplicate
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6415
  releases: [v2.9.0..v2.11.0]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6456
  what: replicas skip the Raft entries that arrive together with a peer removal
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6456
  releases: [v2.9.0..v2.10.26]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6459
  what: a replica that is stopped while it catches up diverges
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6459
  releases: [v2.10.5..v2.10.26]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6460
  what: a consumer deadlocks JetStream
  link: https://github.com/nats-io/nats-server/pull/6460
  releases: [v2.10.25..v2.10.26]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 6469
  what: a consumer stalls if its new leader does not know of a delivery
  link: https://github.com/nats-io/nats-server/pull/6469
  releases: [v2.10.23..v2.10.26]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6485
  what: a new leader answers requests before it has applied its log
  link: https://github.com/nats-io/nats-server/pull/6485
  releases: [v2.9.0..v2.11.0]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6498
  what: streams accept no messages after a JWT's imports or exports changed
  link: https://github.com/nats-io/nats-server/pull/6498
  releases: [v2.9.0..v2.10.26]
  estimated: true
  severity: warning
  needs: [jetstream, operator]

- id: 6507
  what: a consumer that was recreated while a server was down does not run on that server
  link: https://github.com/nats-io/nats-server/pull/6507
  releases: [v2.9.0..v2.10.26]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6526
  what: consumers skip messages after others of the same subject were removed
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6526
  releases: [v2.10.25..v2.10.26]
  severity: critical
  needs: [acked]

- id: 6566
  what: unacknowledged messages are not redelivered after the leader changed
  link: https://github.com/nats-io/nats-server/pull/6566
  releases: [v2.9.0..v2.11.0]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6575
  what: a message that has reached max_deliver is removed without its ack
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6575
  releases: [v2.9.0..v2.10.26]
  estimated: true
  severity: warning
  needs: [interest, max-deliver]

- id: 6587
  what: an ack with ack policy all does not remove the earlier messages
  link: https://github.com/nats-io/nats-server/pull/6587
  releases: [v2.9.0..v2.10.28]
  estimated: true
  severity: note
  needs: [replicas, interest, ack-all]

- id: 6607
  what: a queue group can lose its messages from other clusters after a reconnect
  link: https://github.com/nats-io/nats-server/pull/6607
  releases: [v2.9.0..v2.10.28]
  estimated: true
  severity: warning
  needs: [gateways]

- id: 6612
  what: a subject transform with too few tokens crashes the server
  link: https://github.com/nats-io/nats-server/pull/6612
  releases: [v2.10.0..v2.10.28]
  estimated: true
  severity: warning
  needs: [imports]

- id: 6685
  what: purged messages reappear after a start without a valid index.db
  link: https://github.com/nats-io/nats-server/pull/6685
  releases: [v2.10.5..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [file]

- id: 6717
  what: a publish that was rejected for its TTL makes the next publish with that message ID a duplicate
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6717
  releases: [v2.11.0..v2.11.2]
  severity: warning
  needs: [replicas, ttl]

- id: 6720
  what: a stream's Raft group goes back to its old peers after a server was removed
  link: https://github.com/nats-io/nats-server/pull/6720
  releases: [v2.10.23..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6727
  what: a consumer's Raft group keeps a server that was removed
  link: https://github.com/nats-io/nats-server/pull/6727
  releases: [v2.9.0..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6732
  what: a replica that is reset during a restart runs two Raft nodes
  link: https://github.com/nats-io/nats-server/pull/6732
  releases: [v2.9.0..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 6776
  what: messages expire without their delete markers while a stream has no leader
  link: https://github.com/nats-io/nats-server/pull/6776
  releases: [v2.11.0..v2.11.2]
  severity: warning
  needs: [replicas, ttl]

- id: 6778
  what: a kill after the last message was removed resets the stream's sequences
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6778
  releases: [v2.9.0..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [file, acked]

- id: 6787
  what: messages that expire by their TTL crash the server
  link: https://github.com/nats-io/nats-server/pull/6787
  releases: [v2.11.0..v2.11.2]
  severity: warning
  needs: [ttl]

- id: 6792
  what: messages are delivered before a quorum has recorded the delivery, and their acks can be lost
  link: https://github.com/nats-io/nats-server/pull/6792
  releases: [v2.9.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6796
  what: a stream's failed catch-up deletes the state of its consumers on that server
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6796
  releases: [v2.9.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 6817
  what: streams accept no messages after their expired account was renewed
  link: https://github.com/nats-io/nats-server/pull/6817
  releases: [v2.9.0..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [jetstream, operator]

- id: 6827
  what: a consumer with several filters misses a subject that is the prefix of another
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6827
  releases: [v2.10.26..v2.10.28, v2.11.0..v2.11.2]
  estimated: true
  severity: warning
  needs: [multi-filter]

- id: 6845
  what: a consumer with several filters matches subjects wrongly
  link: https://github.com/nats-io/nats-server/pull/6845
  releases: [v2.10.28..v2.10.29, v2.11.2..v2.11.3]
  estimated: true
  severity: warning
  needs: [multi-filter]

- id: 6882
  what: a work queue starts at sequence 0 after a crash left an empty block
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6882
  releases: [v2.10.22..v2.11.4]
  estimated: true
  severity: warning
  needs: [file, workqueue]

- id: 6899
  what: a multi-subject direct get deadlocks with a write
  link: https://github.com/nats-io/nats-server/pull/6899
  releases: [v2.11.2..v2.11.4]
  estimated: true
  severity: warning
  needs: [direct]

- id: 6943
  what: a replica treats a partial catch-up from an old leader as complete, and diverges
  loses: true
  link: https://github.com/nats-io/nats-server/pull/6943
  releases: [v2.9.0..v2.11.5]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7005
  what: a last_per_subject consumer misses messages and acks
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7005
  releases: [v2.10.4..v2.11.5]
  estimated: true
  severity: warning
  needs: [per-subject]

- id: 7008
  what: the first write after a restart is not encrypted, and corrupts its block
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7008
  releases: [v2.9.0..v2.11.6]
  estimated: true
  severity: critical
  needs: [file, encryption]

- id: 7025
  what: a replica that was removed while it caught up comes back
  link: https://github.com/nats-io/nats-server/pull/7025
  releases: [v2.10.8..v2.11.6]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7038
  what: a server with an empty disk helps to elect a leader that lacks messages
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7038
  releases: [v2.10.0..v2.12.0]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7040
  what: a replica with an unfinished catch-up can become leader, and messages are lost
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7040
  releases: [v2.9.0..v2.11.7]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7052
  what: a pull consumer is deleted as inactive while it waits for acks
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7052
  releases: [v2.9.0..v2.11.7]
  estimated: true
  severity: warning
  needs: [inactive]

- id: 7095
  what: a follower drops its whole Raft log where it should go back to its snapshot
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7095
  releases: [v2.9.0..v2.11.7]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7099
  what: compressed blocks fail to load after the cipher was changed
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7099
  releases: [v2.9.0..v2.11.7]
  estimated: true
  severity: warning
  needs: [compression, encryption]

- id: 7100
  what: a kill while messages are truncated or erased leaves the store inconsistent
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7100
  releases: [v2.10.0..v2.11.7]
  estimated: true
  severity: warning
  needs: [file]

- id: 7123
  what: a removed block is still counted after a kill
  link: https://github.com/nats-io/nats-server/pull/7123
  releases: [v2.10.6..v2.11.7]
  estimated: true
  severity: note
  needs: [file]

- id: 7202
  what: a consumer with more replicas than its stream crashes the meta leader
  link: https://github.com/nats-io/nats-server/pull/7202
  releases: [v2.9.0..v2.11.9]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 7209
  what: late entries from an old leader reset the log of a follower that is catching up
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7209
  releases: [v2.11.5..v2.11.9]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7258
  what: streams stop accepting messages when their account is at its connection limit
  link: https://github.com/nats-io/nats-server/pull/7258
  releases: [v2.9.0..v2.11.9]
  estimated: true
  severity: warning
  needs: [jetstream, operator]

- id: 7349
  what: a consumer misses messages if one filter is literal where another has a wildcard
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7349
  releases: [v2.10.26..v2.11.10, v2.12.0..v2.12.1]
  estimated: true
  severity: warning
  needs: [multi-filter]

- id: 7350
  what: after a downgrade, a stream that the release cannot load loses its consumers
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7350
  releases: [v2.11.9..v2.11.10, v2.12.0..v2.12.1]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 7384
  what: tombstones are lost, so deleted messages reappear or sequences decrease
  link: https://github.com/nats-io/nats-server/pull/7384
  releases: [v2.10.5..v2.11.11, v2.12.0..v2.12.1]
  estimated: true
  severity: warning
  needs: [file]

- id: 7400
  what: replicas diverge when sequences are skipped out of order
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7400
  releases: [v2.9.0..v2.11.11, v2.12.0..v2.12.1]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7424
  what: a server that is catching up drops entries that the other servers have committed
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7424
  releases: [v2.11.9..v2.11.11, v2.12.0..v2.12.1]
  severity: critical
  needs: [replicas]

- id: 7440
  what: replicas diverge when a consumer is created or updated
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7440
  releases: [v2.11.0..v2.11.11, v2.12.0..v2.12.2]
  estimated: true
  severity: warning
  needs: [replicas, interest]

- id: 7458
  what: a batched direct get deadlocks with a write
  link: https://github.com/nats-io/nats-server/pull/7458
  releases: [v2.12.0..v2.12.2]
  severity: warning
  needs: [direct]

- id: 7510
  what: a recreated stream runs in its old Raft group after a restart
  link: https://github.com/nats-io/nats-server/pull/7510
  releases: [v2.10.23..v2.11.11, v2.12.0..v2.12.2]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7607
  what: replicas disagree on which message to reject when a subject is full
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7607
  releases: [v2.10.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [replicas, discard-per-subject]

- id: 7622
  what: the body of a retained MQTT message is corrupted
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7622
  releases: [v2.10.8..v2.11.12, v2.12.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [mqtt, cluster]

- id: 7627
  what: a kill during a partial purge loses messages that should stay
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7627
  releases: [v2.9.0..v2.11.12, v2.12.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [file]

- id: 7632
  what: a partition while a peer is added leaves two majorities
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7632
  releases: [v2.9.0..v2.11.12, v2.12.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 7634
  what: messages cannot be read after a start with an outdated index.db
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7634
  releases: [v2.10.8..v2.11.12, v2.12.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [file]

- id: 7643
  what: a QoS 2 subscription receives nothing after it was resumed
  link: https://github.com/nats-io/nats-server/pull/7643
  releases: [v2.10.5..v2.11.12, v2.12.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: 7655
  what: replicas diverge if a message is removed during a backup
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7655
  releases: [v2.10.0..v2.11.12, v2.12.0..v2.12.3]
  estimated: true
  severity: warning
  needs: [replicas, file]

- id: 7658
  what: an unreplicated stream miscounts its last sequence after it reached a limit
  link: https://github.com/nats-io/nats-server/pull/7658
  releases: [v2.9.0..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: warning
  needs: [jetstream]

- id: 7668
  what: a stream that is deleted during a stalled catch-up comes back
  link: https://github.com/nats-io/nats-server/pull/7668
  releases: [v2.11.10..v2.11.12, v2.12.1..v2.12.4]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7676
  what: a kill during a purge resets the stream to sequence 0
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7676
  releases: [v2.9.0..v2.14.0]
  estimated: true
  severity: warning
  needs: [file]

- id: 7678
  what: a kill followed by a clean restart replaces a stream's encryption key, and the stream does not load
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7678
  releases: [v2.10.0..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: critical
  needs: [file, encryption]

- id: 7697
  what: a read during a compaction crashes the server
  link: https://github.com/nats-io/nats-server/pull/7697
  releases: [v2.12.0..v2.12.4]
  estimated: true
  severity: warning
  needs: [file]

- id: 7699
  what: a consumer is deleted if its server is elected while it shuts down
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7699
  releases: [v2.9.0..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: warning
  needs: [replicas, consumers]

- id: 7704
  what: a stream accepts no publishes after its only block was truncated
  link: https://github.com/nats-io/nats-server/pull/7704
  releases: [v2.9.0..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: warning
  needs: [file]

- id: 7708
  what: two consumers that are created at once crash the server
  link: https://github.com/nats-io/nats-server/pull/7708
  releases: [v2.10.0..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: warning
  needs: [workqueue]

- id: 7745
  what: a filter with a wildcard hides the messages of another filter
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7745
  releases: [v2.10.26..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: warning
  needs: [multi-filter]

- id: 7752
  what: a header that the server sets can overwrite the body of the message
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7752
  releases: [v2.11.11..v2.11.12, v2.12.0..v2.12.4]
  estimated: true
  severity: warning

- id: 7816
  what: a truncated compressed block gets a wrong checksum
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7816
  releases: [v2.11.0..v2.12.5]
  estimated: true
  severity: warning
  needs: [compression]

- id: 7824
  what: a server keeps streams and consumers that were deleted while it was down
  link: https://github.com/nats-io/nats-server/pull/7824
  releases: [v2.12.3..v2.12.5]
  estimated: true
  severity: note
  needs: [jetstream, cluster]

- id: 7845
  what: a job that has reached max_deliver is removed without its ack
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7845
  releases: [v2.9.0..v2.12.5]
  estimated: true
  severity: warning
  needs: [workqueue, max-deliver]

- id: 7850
  what: a restarted server can consider itself the whole Raft group, and become a second leader
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7850
  releases: [v2.9.0..v2.12.5]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 7880
  what: a restart miscounts the account's reserved storage, and does not load a stream
  link: https://github.com/nats-io/nats-server/pull/7880
  releases: [v2.10.8..v2.12.5]
  estimated: true
  severity: warning
  needs: [jetstream]

- id: 7905
  what: a consumer vanishes at a restart, after "old update ignored" in the log
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7905
  releases: [v2.9.0..v2.12.5]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 7929
  what: a mirror stalls permanently if it is set up twice in quick succession
  link: https://github.com/nats-io/nats-server/pull/7929
  releases: [v2.9.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [mirror]

- id: 7939
  what: in a cluster, a stream that was updated loses its consumers at a restart
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7939
  releases: [v2.12.5..v2.12.6]
  severity: critical

- id: 7940
  what: scaling down a stream that is still being created crashes the server
  link: https://github.com/nats-io/nats-server/pull/7940
  releases: [v2.12.5..v2.12.6]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7955
  what: a new leader commits entries from earlier terms too soon, and they can be lost
  loses: true
  link: https://github.com/nats-io/nats-server/pull/7955
  releases: [v2.9.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7956
  what: a candidate that is killed keeps its old vote in the new term
  link: https://github.com/nats-io/nats-server/pull/7956
  releases: [v2.9.0..v2.12.6]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 7971
  what: two servers open only some of the routes between them
  link: https://github.com/nats-io/nats-server/pull/7971
  releases: [v2.11.9..v2.12.6]
  estimated: true
  severity: warning
  needs: [cluster]

- id: 7984
  what: deleted messages keep filling max_ack_pending, and the consumer stalls
  link: https://github.com/nats-io/nats-server/pull/7984
  releases: [v2.10.19..v2.12.7]
  estimated: true
  severity: warning
  needs: [consumers]

- id: 8043
  what: an unreplicated mirror with a duplicate window stalls at a repeated message ID
  link: https://github.com/nats-io/nats-server/pull/8043
  releases: [v2.9.0..v2.12.8]
  estimated: true
  severity: warning
  needs: [mirror]

- id: 8061
  what: pausing a consumer can crash the server
  link: https://github.com/nats-io/nats-server/pull/8061
  releases: [v2.11.0..v2.12.8]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 8069
  what: a source copies messages twice after a leaf node reconnected or a proposal failed
  link: https://github.com/nats-io/nats-server/pull/8069
  releases: [v2.11.9..v2.12.8]
  estimated: true
  severity: warning
  needs: [sources]

- id: 8080
  what: a request for the state of a busy Raft group can deadlock the server
  link: https://github.com/nats-io/nats-server/pull/8080
  releases: [v2.9.0..v2.12.9]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8085
  what: the subject of a schedule is garbled after a restart
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8085
  releases: [v2.12.0..v2.12.9]
  severity: warning
  needs: [schedules]

- id: 8152
  what: a mirror that fails to skip a gap gets a wrong last sequence
  link: https://github.com/nats-io/nats-server/pull/8152
  releases: [v2.9.0..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: warning
  needs: [mirror]

- id: 8156
  what: messages that have reached max_deliver are pending again under a new leader
  link: https://github.com/nats-io/nats-server/pull/8156
  releases: [v2.9.0..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: note
  needs: [max-deliver]

- id: 8166
  what: changing the cipher corrupts blocks
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8166
  releases: [v2.12.0..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: warning
  needs: [file, encryption]

- id: 8187
  what: a removed message's subject is garbled before its consumers are notified
  link: https://github.com/nats-io/nats-server/pull/8187
  releases: [v2.11.7..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: warning
  needs: [file]

- id: 8198
  what: a server deletes its replica of a valid consumer as inactive
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8198
  releases: [v2.10.25..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 8199
  what: a transient JetStream error deletes the server's meta log
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8199
  releases: [v2.9.0..v2.12.9, v2.14.0..v2.14.1]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 8235
  what: a subscription that races with an unsubscribe gets nothing from other servers
  link: https://github.com/nats-io/nats-server/pull/8235
  releases: [v2.9.0..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: warning
  needs: [cluster]

- id: 8239
  what: a purged block comes back if it was just being compressed
  link: https://github.com/nats-io/nats-server/pull/8239
  releases: [v2.10.0..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: warning
  needs: [compression]

- id: 8242
  what: rewriting the subject of an ack corrupts the protocol between servers
  link: https://github.com/nats-io/nats-server/pull/8242
  releases: [v2.11.12..v2.12.0, v2.12.3..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: warning
  needs: [cluster, consumers]

- id: 8244
  what: compressed connections share a buffer, which can garble their data
  link: https://github.com/nats-io/nats-server/pull/8244
  releases: [v2.10.2..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: warning
  needs: [websocket]

- id: 8253
  what: scaling down while a server is offline keeps the wrong replicas
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8253
  releases: [v2.9.0..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8258
  what: a peer that was removed from a stream joins its group again
  link: https://github.com/nats-io/nats-server/pull/8258
  releases: [v2.9.0..v2.12.10, v2.14.0..v2.14.2]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8265
  what: a replica at its storage limit skips a catch-up, and diverges
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8265
  releases: [v2.12.9..v2.12.12, v2.14.1..v2.14.3]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8285
  what: keys that are rarely written are not found after a restart
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8285
  releases: [v2.12.7..v2.12.11]
  severity: critical
  needs: [file, per-subject]

- id: 8311
  what: a staged increment corrupts the total of a counter
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8311
  releases: [v2.12.0..v2.12.12, v2.14.0..v2.14.3]
  severity: warning
  needs: [counters]

- id: 8312
  what: a partial purge of a compressed stream makes messages unreadable
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8312
  releases: [v2.10.0..v2.12.12, v2.14.0..v2.14.3]
  severity: critical
  needs: [compression]

- id: 8314
  what: a consumer with a back-off is deleted as inactive while it waits for acks
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8314
  releases: [v2.9.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [backoff, inactive]

- id: 8321
  what: a follower applies the last entry of a snapshot again, and resets its Raft log
  link: https://github.com/nats-io/nats-server/pull/8321
  releases: [v2.11.7..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8324
  what: deleted streams and consumers come back on a server that restarts
  link: https://github.com/nats-io/nats-server/pull/8324
  releases: [v2.9.0..v2.12.12, v2.14.0..v2.14.3]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]

- id: 8358
  what: MQTT messages in one burst get the same packet identifier
  link: https://github.com/nats-io/nats-server/pull/8358
  releases: [v2.10.0..v2.12.14, v2.14.0..v2.14.4]
  estimated: true
  severity: warning
  needs: [mqtt]

- id: 8366
  what: a block's encryption key is not synced, so a power failure makes the block unreadable
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8366
  releases: [v2.10.0..v2.12.14, v2.14.0..v2.14.4]
  estimated: true
  severity: warning
  needs: [file, encryption]

- id: 8370
  what: a re-elected leader proposes entries from its earlier term
  link: https://github.com/nats-io/nats-server/pull/8370
  releases: [v2.10.16..v2.14.4]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8378
  what: a removal that races with the per-subject limit makes the stream's writes fail
  link: https://github.com/nats-io/nats-server/pull/8378
  releases: [v2.14.0..v2.14.4]
  severity: warning
  needs: [file, per-subject]

- id: 8400
  what: a purge up to a sequence also removes a message that is stored meanwhile
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8400
  releases: [v2.14.0..v2.14.4]
  estimated: true
  severity: warning
  needs: [file]

- id: 8404
  what: a replica that catches up keeps deleted messages
  link: https://github.com/nats-io/nats-server/pull/8404
  releases: [v2.14.0..v2.14.4]
  estimated: true
  severity: warning
  needs: [replicas, file]

- id: 8413
  what: a stream that was recreated while a replica was down keeps old messages on that replica
  link: https://github.com/nats-io/nats-server/pull/8413
  releases: [v2.10.26..v2.12.14, v2.14.0..v2.14.4]
  estimated: true
  severity: warning
  needs: [replicas]

- id: 8449
  what: in a cluster, repeating the creation of a stream wipes its replica on a server that was down
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8449
  releases: [v2.12.14..v2.12.15, v2.14.4..v2.14.5]
  severity: critical

- id: 8454
  what: a broken route is not reconnected
  link: https://github.com/nats-io/nats-server/pull/8454
  releases: [v2.10.4..v2.12.15, v2.14.0..v2.14.5]
  estimated: true
  severity: warning
  needs: [cluster]

- id: 8475
  what: a compacted block is not synced, so a power failure loses acknowledged messages
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8475
  releases: [v2.10.16..v2.14.6]
  estimated: true
  severity: warning
  needs: [file, sync-always]

- id: 8488
  what: a push consumer stalls on flow control after its leader changed
  link: https://github.com/nats-io/nats-server/pull/8488
  releases: [v2.9.0..v2.14.6]
  estimated: true
  severity: warning
  needs: [replicas, flow-control]

- id: 8491
  what: a rejected request to create a consumer destroys the state of the existing consumer with that name
  loses: true
  link: https://github.com/nats-io/nats-server/pull/8491
  releases: [v2.9.0..v2.14.6]
  estimated: true
  severity: warning
  needs: [consumers]

# Fixes that are known from the tests that a release adds.

- id: header-collision
  what: a block whose first record looks like a compression header is unreadable
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.0
  releases: [v2.14.0..v2.14.7]
  estimated: true
  severity: warning
  needs: [file]
  test: TestFileStoreCompressionHeaderCollision

- id: purge-skips
  what: a purge or rollup of one subject makes a consumer skip its other subjects
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.0
  releases: [v2.14.0..v2.14.7]
  estimated: true
  severity: warning
  needs: [multi-filter]
  test: TestJetStreamConsumerFilteredPurgeMultiFilterDoesNotSkip

- id: pull-inactive
  what: a consumer is deleted as inactive just after its pull request expired
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.0
  releases: [v2.14.0..v2.14.7]
  estimated: true
  severity: note
  needs: [consumers]
  test: TestJetStreamConsumerNotInactiveAfterPullRequestExpires

- id: api-import-lost
  what: concurrent updates of the system account cut accounts off from JetStream
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.0
  releases: [v2.14.0..v2.14.8]
  estimated: true
  severity: warning
  needs: [jetstream, operator]
  test: TestJWTConcurrentSystemAccountUpdateKeepsJSAPIImportValid

- id: callout-skipped
  what: a user skips the auth callout by naming one of the auth_users as its nkey
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.10.0..v2.14.8, v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [auth-callout]
  test: TestAuthCalloutAuthUserNkeyInjectionDoesNotSkipCallout

- id: purge-unsynced
  what: the block that a partial purge rewrites is not synced
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.14.0..v2.14.8, v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [file, sync-always]
  test: TestFileStoreCompactSync

- id: mqtt-reload
  what: a configuration reload stops MQTT deliveries with QoS 1
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.14.0..v2.14.8, v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [mqtt]
  test: TestMQTTConfigReloadKeepsQoS1DeliveryWithDefaultMaxAckPending

- id: interest-replay
  what: a replica that replays its log is compacted past messages that are still to come
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [replicas, interest]
  test: TestJetStreamClusterInterestCheckDoesNotCompactPastReplay

- id: limit-undone
  what: a kill undoes a limit that was just raised, and the stream drops messages
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]
  test: TestJetStreamClusterRaisedLimitSurvivesHardKill

- id: restore-deletes
  what: a failed restore deletes the stream that a second restore has created
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]
  test: TestJetStreamClusterRestoreFailureDoesNotDeleteReplacement

- id: scale-up-kill
  what: new replicas lack messages if the only old replica is killed during a scale-up
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.1
  releases: [v2.15.0..v2.15.1]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]
  test: TestJetStreamClusterScaleUpFromOneSnapshotsStoreAfterRestart

- id: callout-types
  what: the connection types that an auth callout allows are not enforced
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.2
  releases: [v2.10.0..v2.14.9, v2.15.0..v2.15.2]
  estimated: true
  severity: warning
  needs: [auth-callout]
  test: TestAuthCalloutAllowedConnectionTypes

- id: scale-up-write
  what: a write that races with a scale-up from one replica does not reach the new replicas
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.3
  releases: [v2.15.0..v2.15.3]
  estimated: true
  severity: warning
  needs: [jetstream, cluster]
  test: TestJetStreamClusterWriteRacingScaleUpGoesThroughLog

- id: interest-floor
  what: a consumer that ends early deletes messages that others have not acknowledged
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.3
  releases: [v2.11.12..v2.12.0, v2.12.4..v2.14.10, v2.15.0..v2.15.3]
  severity: warning
  needs: [interest]
  test: TestJetStreamInterestCheckZeroCheckFloorDoesNotPurge

- id: reply-subject
  what: a user can delete streams without permission through the reply subject of a request
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.3
  releases: [v2.2.0..v2.14.10, v2.15.0..v2.15.3]
  estimated: true
  severity: warning
  needs: [jetstream]
  test: TestJetStreamAPIRequestOnUsersBehalfRejected

- id: resume-stalls
  what: a paused consumer that is resumed delivers nothing until the next publish
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.3
  releases: [v2.14.0..v2.14.10, v2.15.0..v2.15.3]
  estimated: true
  severity: note
  needs: [consumers]
  test: TestJetStreamConsumerPauseResumeDelivers

- id: rate-limit
  what: a consumer with a rate limit stalls at a message of nearly the maximum size
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.3
  releases: [v2.14.0..v2.14.10, v2.15.0..v2.15.3]
  estimated: true
  severity: warning
  needs: [rate-limit]
  test: TestJetStreamConsumerRateLimitMsgLargerThanBurst

- id: mirror-reset
  what: a mirror with a durable consumer can skip a message after a reset
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.3
  releases: [v2.14.0..v2.14.10, v2.15.0..v2.15.3]
  estimated: true
  severity: warning
  needs: [mirror]
  test: TestJetStreamDurableStreamSourcingStaleDeliveryAfterReset

- id: compressed-append
  what: after a crash, new messages are appended to a block that is already compressed
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.4
  releases: [v2.14.0..v2.14.11, v2.15.0..v2.15.4]
  estimated: true
  severity: warning
  needs: [compression]
  test: TestFileStoreRecoverCompressedLastBlockNotWrittenTo

- id: schedule-repeats
  what: a crash makes a repeating schedule forget that it has fired
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.4
  releases: [v2.14.0..v2.14.11, v2.15.0..v2.15.4]
  estimated: true
  severity: note
  needs: [schedules]
  test: TestFileStoreMessageScheduleRecoveredAfterFire

- id: batch-account-limit
  what: only part of an atomic batch is stored when the account reaches its limit
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.4
  releases: [v2.14.0..v2.14.11, v2.15.0..v2.15.4]
  estimated: true
  severity: warning
  needs: [atomic]
  test: TestJetStreamAtomicBatchPublishAccountLimitsDuringCommit

- id: wildcard-allowed
  what: a user may subscribe to a wider wildcard than its permissions allow
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.4
  releases: [v2.10.0..v2.14.11, v2.15.0..v2.15.4]
  estimated: true
  severity: warning
  needs: [permissions]
  test: TestClientSubscribeWildcardNotCoveredByAllow

- id: ack-all-removed
  what: with ack policy all, removing a delivered message acknowledges all earlier messages
  loses: true
  link: https://github.com/nats-io/nats-server/releases/tag/v2.15.4
  releases: [v2.14.0..v2.14.11, v2.15.0..v2.15.4]
  estimated: true
  severity: warning
  needs: [ack-all]
  test: TestJetStreamAckAllTermDeletedPendingDoesNotAckBelow

# Findings of exploration, with the releases on which they were seen.

- id: update-crash
  what: a stream is missing after a crash between the writes of meta.inf and meta.sum
  loses: true
  link: scenarios/regress/testdata/scripts/update-crash.json
  releases: [v2.15.3..v2.15.4]

- id: create-crash
  what: /healthz keeps failing after a crash before a new stream's meta.sum was written
  link: scenarios/regress/testdata/scripts/create-crash.json
  releases: [v2.15.3..]

- id: consumer-vanishes
  what: a consumer that is recreated after a crash before its meta.sum was written is lost at the next restart
  loses: true
  link: scenarios/regress/testdata/scripts/consumer-vanishes.json
  releases: [v2.15.3..v2.15.4]

- id: purged-return
  what: messages removed by a limit or a purge reappear after a crash while index.db is being written
  loses: true
  link: scenarios/regress/testdata/purged-return.json
  releases: [v2.15.3..]

- id: ack-disk-full
  what: an unreplicated consumer confirms acks while the disk is full, and forgets them at the next restart
  link: scenarios/regress/testdata/ack-disk-full.json
  releases: [v2.15.3..]

- id: clock-redelivery
  what: a message that was delivered while the clock was ahead is not redelivered in time
  link: scenarios/regress/testdata/clock-redelivery.json
  releases: [v2.15.3..]

- id: job-stays
  what: a job that was acknowledged just before all nodes crashed stays in its work queue
  link: scenarios/regress/testdata/job-stays.json
  releases: [v2.15.3..]

- id: member-refused
  what: if the first meta leader crashes while adding a node, it rejects that node for five minutes
  link: scenarios/regress/testdata/member-refused.json
  releases: [v2.15.3..]

- id: log-deleted
  what: a node with a full disk skips an entry of a stream, and deletes the Raft log because of the gap
  loses: true
  link: scenarios/regress/testdata/log-deleted.json
  releases: [v2.15.3..]

- id: filter-not-unique
  what: a rejected work queue consumer keeps its assignment, so it reappears or its nodes stay unhealthy
  link: scenarios/regress/testdata/scripts/filter-not-unique.json
  releases: [v2.15.3..v2.15.4]

- id: condition-disk-full
  what: a leader whose last write failed lets a client create a key that already exists
  loses: true
  link: scenarios/regress/testdata/generated/condition-disk-full.json
  releases: [v2.15.3..]

- id: kill-unsynced
  what: a node that was killed before an fsync acknowledges the unsynced Raft entry, and a power failure then loses it
  loses: true
  link: docs/known-bugs.md#kill-unsynced
  releases: [v2.15.3..]

- id: chunks-reordered
  what: nats.go retries an object's rejected chunks late and with different bytes, so the object is unreadable
  loses: true
  link: docs/known-bugs.md#chunks-reordered
  releases: [v2.15.3..]

- id: fsync-ignored
  what: the server ignores a failed fsync, and a power failure then loses acknowledged messages
  loses: true
  link: scenarios/regress/testdata/fsync-ignored.json
  releases: [v2.12.15..v2.14.0]

- id: ack-zero
  what: a retried publish is acknowledged with sequence 0 while the first attempt is not yet stored
  loses: true
  link: scenarios/regress/testdata/ack-zero.json
  releases: [v2.10.22..v2.10.23]

- id: deleted-return
  what: a stream that is recreated while a replica is down contains messages of the deleted stream
  link: scenarios/regress/testdata/deleted-return.json
  releases: [v2.10.22..v2.10.23]

- id: limit-change
  what: a replica replays its Raft log with the current limits instead of the limits at the time of each entry
  loses: true
  link: scenarios/regress/testdata/scripts/limit-change.json
  releases: [v2.15.3..]

- id: transform-change
  what: a replica replays its Raft log with the current subject transform, which changes message subjects
  loses: true
  link: scenarios/regress/testdata/scripts/transform-change.json
  releases: [v2.15.3..]

- id: delete-ahead
  what: a rejected deletion of a future sequence removes that message when a replica replays its Raft log
  loses: true
  link: scenarios/regress/testdata/scripts/delete-ahead.json
  releases: [v2.15.3..]

- id: expired-replayed
  what: a replica restores expired messages from its Raft log, and keeps them for another max_age
  link: scenarios/regress/testdata/scripts/expired-replayed.json
  releases: [v2.15.3..]

- id: purge-keep
  what: a replica that replays its Raft log skips a purge with keep, so the purged messages reappear
  link: scenarios/regress/testdata/scripts/purge-keep.json
  releases: [v2.15.3..]

- id: interest-race
  what: each replica of an interest stream checks interest against its own current consumers, so replicas can diverge
  loses: true
  link: scenarios/regress/testdata/scripts/interest-race.json
  releases: [v2.15.3..]

- id: interest-moved
  what: while an interest stream moves or scales up, its new replicas drop messages until the consumers have followed
  loses: true
  link: scenarios/regress/testdata/scripts/interest-moved.json
  releases: [v2.15.3..]

- id: limit-forgotten
  what: limits write no tombstones, so evicted messages reappear after a crash if the stream has room
  link: scenarios/regress/testdata/scripts/limit-forgotten.json
  releases: [v2.15.3..]

- id: listed-unacked
  what: after an election, a last_per_subject consumer never redelivers the last of its initial messages
  loses: true
  link: scenarios/regress/testdata/scripts/listed-unacked.json
  releases: [v2.15.3..]

- id: tombstone-dropped
  what: a periodic sync drops the tombstone of a block's first message, which reappears after a crash
  link: scenarios/regress/testdata/scripts/tombstone-dropped.json
  releases: [v2.15.3..]

- id: ttl-evicts
  what: a replica restores expired messages from its Raft log, and they evict live messages from a full subject
  loses: true
  link: scenarios/regress/testdata/scripts/ttl-evicts.json
  releases: [v2.15.3..]

- id: batch-evicts
  what: with max_msgs or max_bytes, an atomic batch bypasses discard_new_per_subject and evicts stored messages
  loses: true
  link: scenarios/regress/testdata/scripts/batch-evicts.json
  releases: [v2.15.3..]

- id: paced-redelivery
  what: a consumer with replay policy original redelivers a message that was acknowledged while its redelivery was delayed
  link: scenarios/regress/testdata/scripts/paced-redelivery.json
  releases: [v2.15.3..]

- id: sealed-purge
  what: a replica that replays its Raft log after a seal rejects an earlier purge, so the purged messages reappear
  link: scenarios/regress/testdata/scripts/sealed-purge.json
  releases: [v2.15.3..]

- id: purged-counted
  what: after a purge up to an erased message, the stream counts the purged messages again
  link: scenarios/regress/testdata/scripts/purged-counted.json
  releases: [v2.15.3..v2.15.4]

- id: rollup-crash
  what: an unreplicated stream that crashes during a rollup keeps the messages that the rollup replaces
  link: scenarios/regress/testdata/scripts/rollup-crash.json
  releases: [v2.15.3..]

- id: never-expires
  what: at startup, the server applies max_age to messages whose TTL is never
  loses: true
  link: scenarios/regress/testdata/scripts/never-expires.json
  releases: [v2.15.3..]

- id: schedule-crash
  what: an unreplicated stream fires a schedule again if it crashes before removing the schedule
  link: scenarios/regress/testdata/generated/schedule-crash.json
  releases: [v2.15.3..]

- id: expected-wildcard
  what: a replicated stream ignores publishes in flight when it checks the last sequence of a wildcard filter
  loses: true
  link: scenarios/regress/testdata/scripts/expected-wildcard.json
  releases: [v2.15.3..]

- id: mirror-start
  what: only the leader of an empty mirror advances its first sequence, so the followers stop at the next gap
  link: scenarios/regress/testdata/scripts/mirror-start.json
  releases: [v2.15.3..]

- id: mirror-unlimited
  what: a replicated mirror with discard policy new ignores its limits
  link: scenarios/regress/testdata/scripts/mirror-unlimited.json
  releases: [v2.15.3..]

- id: mirror-shifted
  what: an unreplicated mirror that has rejected a message at its limit stores later messages at lower sequences
  loses: true
  link: scenarios/regress/testdata/scripts/mirror-shifted.json
  releases: [v2.15.3..]

- id: emptied-store
  what: a power failure loses an emptied stream's last sequence; a majority of such replicas cannot elect a leader
  loses: true
  link: scenarios/regress/testdata/generated/emptied-store.json
  releases: [v2.15.3..]

- id: power-hole
  what: a power failure leaves unwritten pages inside a block, and the replica does not refill them from its log
  loses: true
  link: docs/known-bugs.md#power-hole
  releases: [v2.15.3..]

- id: memory-leaderless
  what: a memory stream cannot elect a leader if its leader restarts while a replica is catching up
  link: scenarios/regress/testdata/generated/memory-leaderless.json
  releases: [v2.15.3..]

- id: compressed-block
  what: a block of a compressed stream becomes unreadable after a restart or a failed write
  loses: true
  link: scenarios/regress/testdata/scripts/compressed-block.json
  releases: [v2.15.0..v2.15.4]
  estimated: true
  severity: critical
  needs: [replicas, compression, sync-always]

- id: sealed-invalid
  what: a sealed stream with schedules or delete markers cannot restart, because its configuration is invalid
  link: scenarios/regress/testdata/scripts/sealed-invalid.json
  releases: [v2.15.3..]

- id: batch-at-limit
  what: an unreplicated stream stores only part of an atomic batch when the server reaches its storage limit
  loses: true
  link: scenarios/regress/testdata/scripts/batch-at-limit.json
  releases: [v2.15.3..]

- id: async-metadata
  what: persist_mode async syncs neither keys nor metadata, so the stream or its server fails after a power failure
  loses: true
  link: scenarios/regress/testdata/generated/async-metadata.json
  releases: [v2.15.3..]

- id: restore-stalled
  what: an interrupted or abandoned restore leaves a failed assignment, so the name stays taken and its node unhealthy
  link: scenarios/regress/testdata/generated/restore-stalled.json
  releases: [v2.15.3..]

- id: restored-peer
  what: a node that joins a restored stream does not create its replica
  link: scenarios/regress/testdata/scripts/restored-peer.json
  releases: [v2.15.3..]

- id: filter-ignored
  what: last_per_subject ignores a filter that covers the stream's configured subjects, although messages with other subjects remain
  link: scenarios/regress/testdata/scripts/filter-ignored.json
  releases: [v2.15.3..]

- id: gateway-reply
  what: with pool_size 1, a server drops a reply from another cluster if the reply arrives before the requester's subscription
  link: docs/known-bugs.md#gateway-reply
  releases: [v2.15.3..]

- id: last-deleted
  what: deliver policy last starts at the first message if all matches were removed from the filter's last block
  link: docs/known-bugs.md#last-deleted
  releases: [v2.15.3..v2.15.4]

- id: queue-refiltered
  what: a cluster accepts an update that makes the filters of two work queue consumers overlap
  link: scenarios/regress/testdata/scripts/queue-refiltered.json
  releases: [v2.15.3..v2.15.4]

- id: pending-replayed
  what: num_pending counts delivered messages again when the stream's replica catches up with its consumer
  link: scenarios/regress/testdata/generated/pending-replayed.json
  releases: [v2.15.3..]

- id: pending-refiltered
  what: after an update removes a consumer's filter, num_pending stops changing and an interest stream drops the consumer's messages
  loses: true
  link: scenarios/regress/testdata/scripts/pending-refiltered.json
  releases: [v2.15.3..]

- id: queue-bounce
  what: a node whose queue subscriber has just left routes the message back, so it arrives late or twice
  link: docs/known-bugs.md#queue-bounce
  releases: [v2.15.3..]

- id: paced-skip
  what: a consumer with replay policy original skips the message that it is delaying when its leader changes
  loses: true
  link: scenarios/regress/testdata/generated/paced-skip.json
  releases: [v2.15.3..]

- id: recreated-consumer
  what: a node that replays the deletion and recreation of a consumer treats them as an update, and stays unready
  link: docs/known-bugs.md#recreated-consumer
  releases: [v2.15.3..]

- id: purge-floor
  what: a filtered purge moves a consumer's ack floor past messages with other subjects
  loses: true
  link: scenarios/regress/testdata/scripts/purge-floor.json
  releases: [v2.15.3..v2.15.4]

- id: redelivered-stays
  what: with ack policy all, a consumer replica keeps counting an acknowledged message as redelivered
  link: docs/known-bugs.md#redelivered-stays
  releases: [v2.15.3..]

- id: deleted-twice
  what: after a crash, stream info lists and counts some deleted sequences twice
  link: docs/known-bugs.md#deleted-twice
  releases: [v2.15.3..]

- id: early-redelivery
  what: a redelivery is sent before its Raft entry is committed, so the next leader can reuse its consumer sequence
  link: docs/known-bugs.md#early-redelivery
  releases: [v2.15.3..]

- id: orphan-consumers
  what: a restarted node keeps a consumer for 30 s although it was deleted while the node was down
  link: docs/known-bugs.md#orphan-consumers
  releases: [v2.15.3..]

- id: restore-first-chunk
  what: the first chunk of a restore can get no responders, because the upload subject has not reached the client's node
  link: docs/known-bugs.md#restore-first-chunk
  releases: [v2.15.3..]

- id: stream-loops
  what: deleting a stream with one replica just after its creation leaks two goroutines
  link: docs/known-bugs.md#stream-loops
  releases: [v2.15.3..]

# How bugs show in a run: the codes of a failed claim, and for each bug what the run must have beside
# its needs. Those are features, kinds of faults, and the words of reports/internal/advice. A race that
# any restart may hit is listed only if the track record reproduces it: it would fit every failure.
# These lists are model-labelled.
symptoms:

- codes: [unacked-missing, acked-missing]
  bugs:
    7845: []
    6575: []

- codes: [acked-missing, history-lost, sequence-gap, not-delivered]
  bugs:
    5697: [filters]
    7627: [purged, killed]
    8400: [purged]
    8312: [purged]
    8285: [restarted]
    8431: []
    6041: [power-lost]
    7038: [wiped]
    purge-unsynced: [purged, power-lost]
    limit-undone: [edited, killed]
    scale-up-kill: [scaled, killed]
    scaled: [scaled, all-down, killed]
    fsync-restart: [fsync-error, power-lost]
    fsync-ignored: [fsync-error, power-lost]
    ack-all-removed: [purged]

- codes: [acked-missing, not-delivered, replicas-differ, replica-damaged, contents-differ]
  bugs:
    7594: [pause]
    7760: [consumer-edited]
    scale-up-write: [scaled]
    interest-replay: [restarted]
    compressed-block: [restarted]
    compressed-append: [killed]
    7549-flip: [replicas, bit-flipped]
    7549-truncate: [replicas, truncated]
    7564: [unsynced, power-lost, quorum-down, all-power-lost]
    7567: [replicas, unsynced, power-lost, quorum-down]

- codes: [replicas-differ, not-converged]
  bugs:
    catch-up: [isolated, replica-behind]

- codes: [replicas-differ, expired-early, out-of-bounds]
  bugs:
    clock-age: [max-age, clock-moved]

- codes: [replicas-differ]
  bugs:
    7556: [damaged]

- codes: [acked-missing, stream-reset, start-lost]
  bugs:
    6753: [restarted]

- codes: [stream-reset]
  bugs:
    6778: [killed]
    6882: [killed]
    7676: [purged, killed]

- codes: [stream-gone, stream-reset, replica-missing]
  bugs:
    6888: [all-down, killed]
    forgotten: [killed]
    edited: [edited, all-down, killed]
    7564: [unsynced, power-lost, quorum-down, all-power-lost]
    7556: [damaged]

- codes: [replicas-differ, contents-differ]
  bugs:
    5196: [restarted]
    5506: [restarted]
    6140: []
    6456: [peer-remove]
    7440: [consumer-edited]
    7607: []
    7655: [backup-stream]
    8413: [recreated, restarted]

- codes: [replicas-differ, replica-missing, cas-violation, wrong-value, acked-missing]
  bugs:
    5644: [cas, killed]

- codes: [cas-violation, not-linearizable]
  bugs:
    4320: [cas]
    5840: [cas, one-replica]
    condition-disk-full: [cas, disk-full]

- codes: [consumer-gone]
  bugs:
    7052: []
    8314: []
    pull-inactive: [inactive]
    8198: [inactive, election]
    7939: [cluster, edited, restarted]
    7905: [consumer-edited, restarted]
    7350: [upgrade]

- codes: [not-delivered]
  bugs:
    5075: [purged, filters]
    5266: []
    5630: []
    5639: [election]
    5995: []
    6526: []
    6827: []
    7349: []
    7745: []
    7984: [purged]
    8488: [election]
    purge-skips: [purged]
    resume-stalls: [pause-consumer]
    rate-limit: []
    paced-skip: [replay-original, election]

- codes: [outside-filter]
  bugs:
    6845: []

- codes: [not-redelivered]
  bugs:
    6387: [election]
    6566: [election]
    clock-redelivery: [clock-forward]

- codes: [redelivered-after-ack]
  bugs:
    5419: [restarted]
    5482: [election]
    6792: [election]
    ack-disk-full: [one-replica, disk-full, restarted]
    8036: [unsynced, power-lost]

- codes: [accepted-again]
  bugs:
    3272: [acked, unsynced, killed]

- codes: [delivered-too-often]
  bugs:
    8156: [election]

- codes: [not-removed, came-back]
  bugs:
    5227: []
    6587: []
    6685: [purged, killed]
    8239: [purged]
    job-stays: [workqueue, all-down, killed]
    purged-return: [purged, killed]

- codes: [behind]
  bugs:
    5865: [one-replica]
    6759: [mirror-transform]
    5543: []
    8630: [imported-origin, one-window]

- codes: [skipped, behind]
  bugs:
    8346: [recreated]

- codes: [duplicated]
  bugs:
    4592: [election]
    8069: [leafnodes]

- codes: [never-fired]
  bugs:
    8423: []
    8085: [restarted]

- codes: [fired-twice]
  bugs:
    schedule-repeats: [killed]
    schedule-crash: [schedules, one-replica, killed]

- codes: [over-limit]
  bugs:
    mirror-unlimited: [mirror, replicas]

- codes: [subject-not-served]
  bugs:
    8003: [scaled]

- codes: [no-answer]
  bugs:
    8316: []
    6894: []

- codes: [unavailable, gap-too-long]
  bugs:
    6766: [push-account]
    6498: [push-account]
    6817: [push-account]
    7258: [push-account]

- codes: [unavailable, not-converged]
  bugs:
    5912: [peer-remove]
    5506: [restarted]
    scaled: [scaled, all-down, killed]
    memory-leaderless: [memory, replicas, restarted]

- codes: [unavailable, gap-too-long, not-converged]
  bugs:
    expected-id: [replicas, expected-id]

- codes: [operations-failed]
  bugs:
    lame-duck: [in-lame-duck]

- codes: [panicked]
  bugs:
    5009: [delete-message]
    6787: []
    7940: [scaled]
    8061: [pause-consumer]
