package faults

import "github.com/unibus/unibus/sut/cluster/agent"

// CutMonitoring drops all traffic of the victims' monitoring port. Everything else works.
func CutMonitoring() Constructor {
	params := agent.NetworkFault{OwnPorts: []int{8222}}
	return serviceConstructor("cut-monitoring", params, dialOwnPort(8222))
}
