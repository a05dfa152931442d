# A stream has a source in another account, but the accounts do not share the subjects of flow
# control. On every release the copy stops after about 2 MB, and no error says why.
cluster: {config: 8630.conf, account: FARM}
streams:
  - {name: READINGS, subjects: [reading.>]}
  - name: HISTORY
    account: LAB
    sources: [{name: READINGS, external: {api: farm.API, deliver: deliver.farm}}]
load: [{do: publish, to: READINGS, size: 16384}]
