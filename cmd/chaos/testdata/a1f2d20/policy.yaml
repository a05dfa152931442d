format: unibus-policy/2
name: mine
require: [tiny]
