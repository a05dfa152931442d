# A work queue holds scheduled messages, and another stream takes those that have fired. On 2.14.3
# the later schedules vanish when an earlier one fires.
cluster: {server: v2.14.3}
streams:
  - {name: ALARMS, subjects: [alarm.*, ring.*], retention: workqueue, allow_msg_schedules: true}
  - {name: RUNG, sources: [{name: ALARMS, filter_subject: ring.*}], replicas: 1}
load:
  - {do: schedule, to: ALARMS, target: ring.*, within: 10s}
  - {do: ordered-consumer, to: RUNG}
