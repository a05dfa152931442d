package experiment

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

// rename replaces the former name of a fault or a workload.
func (p *Problems) rename(n *yaml.Node, words string) {
	if d, ok := load.Lookup(n.Value); ok && words == "load" {
		n.Value = d.Name
	}
	if words == "fault" || words == "step" {
		p.renameFault(n)
	}
}

// releasedLoads took the keys rate, clients, size and repeat even if they had no use for them.
var releasedLoads = []string{"publish", "key-value", "ordered-consumer", "watch", "work-queue", "append"}

// renameFault replaces the former name of a fault, and notes it.
func (p *Problems) renameFault(n *yaml.Node) {
	d, ok := faults.Lookup(n.Value)
	if !ok || d.Name == n.Value {
		return
	}
	if note := fmt.Sprintf("the fault %s is now called %s", n.Value, d.Name); !slices.Contains(p.renamed, note) {
		p.renamed = append(p.renamed, note)
	}
	n.Value = d.Name
}
