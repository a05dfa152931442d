# Each call of a script, with the answers of a correct server.
streams: [{name: S, subjects: [s.>], allow_direct: true, metadata: {team: a}}]
buckets: [{name: conf, history: 3}]
script:
  - publish: {subject: "s.${N}", count: 5, id: "id-${N}", size: 1KiB}
    want: {seq: 5, duplicate: false}
  - publish: {subject: s.1, id: id-1}
    want: {duplicate: true}
  - publish: {subject: s.1, headers: {Nats-Expected-Last-Sequence: 2}}
    want: {error: wrong last sequence}
  - publish: nowhere
    want: {error: 503}
  - publish: nowhere
    optional: true
  - info: S
    want: {messages: 5, bytes: {at_least: 5KiB}, num_deleted: 0, subjects: {s.2: 1}, config.metadata.team: a, mirror: none}
  - consumer: {stream: S, name: worker, ack_wait: 1m}
    want: {num_pending: 5, config: {ack_wait: 1m, ack_policy: explicit}}
  - fetch: {consumer: worker, batch: 2, ack: true}
    want: {seq: [1, 2], subject: [s.1, s.2]}
  - fetch: S/worker
  - ack: {consumer: worker, seq: 3, as: nak}
  - wait: 1s
  - fetch: {consumer: worker, batch: 9, ack: term}
    want: {messages: 3, delivered: [2, 1, 1]}
  - fetch: {consumer: worker, no_wait: true}
    want: {messages: 0, seq: []}
  - fetch: {consumer: worker, ack: true}
    async: true
    want: {data: "007"}
  - publish: {subject: s.6, data: 007}
    from: n2
  - edit-consumer: {target: worker, set: {max_deliver: 3}}
    want: {config.max_deliver: 3, config.ack_wait: 1m}
  - pause-consumer: {target: worker, pause: 1s}
    want: {paused: true}
  - kill: {leader: S, for: 1s}
  - info: worker
    want: {ack_floor.stream_seq: 6, within: 10s}
  - delete-consumer: worker
  - info: worker
    want: {error: 10014}
  - subscribe: {subject: pushed, ack: true}
  - consumer: {stream: S, name: pusher, deliver_subject: pushed}
  - received: pushed
    want: {messages: 6, within: 5s}
  - unsubscribe: pushed
  - stop: {follower: S, label: away}
  - wait: 10s
  - delete-message: {target: S, seq: 5}
  - heal: away
  - step-down: S
  - get: {stream: S, seq: 5}
    want: {found: false}
  - get: {stream: S, subject: s.4, direct: true}
    want: {seq: 4, subject: s.4, headers.Nats-Msg-Id: id-4}
  - purge: {target: S, keep: 2}
    want: {purged: 3}
  - edit-stream: {target: S, set: {storage: memory}}
    want: {error: true}
  - edit-stream: {target: S, set: {max_msgs: 1}}
  - put: {key: a, value: x, revision: 0}
  - put: {key: a, value: x}
    want: {revision: 2}
  - get: a
    want: {value: x, revision: 2, found: true}
  - delete: a
  - delete: {key: a, purge: true}
  - get: a
    want: {found: false}
  - bucket: {name: other}
  - stream: {name: COPY, replicas: 1, sources: [{name: S}]}
  - info: COPY
    want: {messages: 1, sources.count: 1, sources.0.lag: 0, within: 10s}
  - backup-stream: KV_conf
  - delete-stream: KV_conf
  - restore-stream: KV_conf
  - request: {subject: $JS.API.STREAM.NAMES, body: {subject: s.1}}
    want: {streams: [S]}
  - request: $JS.API.STREAM.LIST
    want: {total: 4}
