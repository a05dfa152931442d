package faults

// formerNames maps a fault's current name to the names that it has in older chaos.yaml files and findings. [Lookup]
// accepts these names.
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
