package scenarios

import "cmp"

// renamed has today's names of the scenarios and families that earlier releases called otherwise.
var renamed = map[string]string{
	"damaged-cut":  "damaged-truncate",
	"gray-starved": "gray-cpu",
	"gray-way":     "gray-one-way",
	"nemesis":      RandomFaults,
	"sick-disk":    "disk-fault",
}

// CurrentName returns today's name of a scenario or family. Any other word comes back unchanged.
func CurrentName(name string) string { return cmp.Or(renamed[name], name) }
