# A stream without a limit per subject gets one. On 2.12.4 it keeps all messages that it has.
cluster: {server: v2.12.4}
streams: [{name: STATE, subjects: [state.*], replicas: 3}]
load: [{do: fill, to: STATE, messages: 200, subjects: [state.a, state.b]}]
faults:
  - {fault: edit-stream, target: STATE, set: {max_msgs_per_subject: 1}}
