# An account exports the creation of consumers for one subject. On 2.11.1 a mirror that selects it
# with a transform asks without the subject, and gets no answer.
cluster: {server: v2.11.1, config: 6759.conf, account: PLANT}
streams:
  - {name: SENSORS, subjects: [sensor.a, sensor.b], account: PLANT}
  - {name: COPY, account: OFFICE, mirror: {name: SENSORS, subject_transforms: [{src: sensor.a, dest: copy.a}], external: {api: plant.API, deliver: copy.plant}}}
load: [{do: publish, to: SENSORS}]
