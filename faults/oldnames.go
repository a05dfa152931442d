package faults

import "slices"

// formerNames maps a fault's current name to its names in earlier releases.
var formerNames = map[string][]string{
	"corrupt-packets":   {"corrupt"},
	"cut-links":         {"sever"},
	"drop-inbound":      {"deafen"},
	"drop-outbound":     {"mute"},
	"duplicate-packets": {"duplicate"},
	"latency":           {"slow"},
	"limit-bandwidth":   {"throttle"},
	"limit-cpu":         {"starve"},
	"majority-ring":     {"ring"},
	"packet-loss":       {"lossy"},
	"partition":         {"split"},
	"reorder-packets":   {"reorder"},
	"reset-connections": {"reset"},
}

// FormerNames lists what earlier releases called the fault. [Lookup] accepts these names too.
func (d Definition) FormerNames() []string { return slices.Clone(formerNames[d.Name]) }
