# 8630.yaml with $JS.FC.> exported and imported.
cluster: {config: 8630-control.conf, account: FARM}
streams:
  - {name: READINGS, subjects: [reading.>]}
  - name: HISTORY
    account: LAB
    sources: [{name: READINGS, external: {api: farm.API, deliver: deliver.farm}}]
load: [{do: publish, to: READINGS, size: 16384}]
