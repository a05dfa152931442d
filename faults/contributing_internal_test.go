package faults

import "github.com/unibus/unibus/sut/cluster/agent"

// DefineCutPort is the example of CONTRIBUTING.md.
var DefineCutPort = defineCutPort

type cutPortParams struct {
	Port int `json:"port" doc:"of the victims, 1 to 65535"`
}

func defineCutPort() Definition {
	d := Definition{Name: "cut-port", Group: "network", MinVictims: 1, Mechanism: byNftables,
		Doc: "drops all traffic of one port of the node; everything else works"}
	return d.takes(params(cutPortParams{Port: 8222}, func(name string, p cutPortParams, _ Call) (Constructor, error) {
		rules := agent.NetworkFault{OwnPorts: []int{p.Port}}
		return serviceConstructor(name, rules, dialOwnPort(p.Port)), inRange("port", p.Port, 1, 65535)
	}))
}
