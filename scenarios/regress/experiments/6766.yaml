# An account gets a JWT that allows fewer connections. 2.11.1 also closes the connections that its
# streams have inside the server, so that publishes find no responders.
# 'chaos track-record' makes the operator, the JWTs and the credentials for each run.
cluster: {server: v2.11.1, config: operator/nats.conf, credentials: operator/tenant.creds}
streams: [{name: BILLS, subjects: [bill.>]}]
load: [{do: publish, to: BILLS, clients: 2}]
faults:
  - {fault: push-account, jwt: operator/lowered.jwt, credentials: operator/sys.creds}
