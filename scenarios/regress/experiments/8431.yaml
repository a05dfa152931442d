# A stream takes one subject from a work queue. On 2.14.3 its acknowledgements also remove the
# messages of the other subject, which nobody has read.
cluster: {server: v2.14.3}
streams:
  - {name: JOBS, subjects: [job.print, job.mail], retention: workqueue, replicas: 3}
  - {name: PRINT, sources: [{name: JOBS, filter_subject: job.print}], replicas: 3}
load: [{do: publish, to: JOBS}]
