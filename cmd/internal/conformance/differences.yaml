# The tests of nats.go that are expected to pass on plain nats-server and to fail on membershipd, by name. Every message
# of such a failure must match the regular expression. If users can notice a difference, also describe it under "Calls
# that behave differently" in docs/clients.md.

jetstream/TestPublishMsg/invalid_last_msg_id:
  message: '10070; got: 10071'
  reason: >-
    A wrong Nats-Expected-Last-Msg-Id returns the error for a wrong sequence. On nats-server it stops a replicated
    stream.

jetstream/TestPublishMsgAsync/invalid_last_msg_id:
  message: '10070; got: 10071'
  reason: An asynchronous publish with a wrong last message ID returns the error for a wrong sequence.

legacy/TestJetStreamPublish:
  message: 'Expected an error, got nats: wrong last sequence'
  reason: In the legacy API, a wrong last message ID returns the error for a wrong sequence.

jetstream/TestAccountInfo/account_limits_fields:
  message: 'got: {MaxMemory:-1 MaxStore:\d+( \w+:-1)+ \w+:false}'
  reason: The account has a storage limit, which keeps space free for the control plane.
