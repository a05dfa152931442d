# A consumer of an interest stream gets one more filter, and then another leader. On 2.12.3 the
# stream drops messages that the consumer never received.
cluster: {server: v2.12.3}
streams: [{name: TRIPS, subjects: [trip.>], retention: interest}]
consumers: [{stream: TRIPS, name: dispatch, filter_subjects: [trip.booked, trip.ended]}]
load:
  - {do: publish, to: TRIPS, subjects: [trip.booked]}
  - {do: consume, to: TRIPS/dispatch}
faults:
  - fault: edit-consumer
    target: TRIPS/dispatch
    set: {filter_subjects: [trip.booked, trip.ended, trip.cancelled]}
  - {fault: step-down, target: leader of TRIPS/dispatch}
