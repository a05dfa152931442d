# A stream is deleted and created again while another one has it as a source. On 2.14.3 the other
# one waits for the old sequence, and misses the first messages of the new stream.
cluster: {server: v2.14.3}
streams:
  - {name: BRANCH, subjects: [branch.>]}
  - {name: COMPANY, sources: [{name: BRANCH}]}
load: [{do: publish, to: BRANCH}]
faults:
  - {fault: recreate-stream, target: BRANCH}
