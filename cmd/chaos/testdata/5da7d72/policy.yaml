format: unibus-policy/1
name: mine
require: [{scenario: foreign-data, claims: all, have: [copies-agree]}]
controls: {min_mutations: 10}
subject_kind: membershipd
