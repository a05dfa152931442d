package experiment

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

// replaceOldName replaces the former name of a fault or workload in n with its current name.
func (p *Problems) replaceOldName(n *yaml.Node, vocabularyName string) {
	if d, ok := load.Lookup(n.Value); ok && vocabularyName == "load" {
		n.Value = d.Name
	}
	if vocabularyName == "fault" || vocabularyName == "step" {
		p.replaceOldFaultName(n)
	}
}

// lenientWorkloads accepted the keys rate, clients, size and repeat in earlier releases, even if they ignored
// them. So that existing files keep working, an unused key causes a note for these workloads and not an error.
var lenientWorkloads = []string{"publish", "key-value", "ordered-consumer", "watch", "work-queue", "append"}

// replaceOldFaultName replaces the former name of a fault, and adds a note for the user.
func (p *Problems) replaceOldFaultName(n *yaml.Node) {
	d, ok := faults.Lookup(n.Value)
	if !ok || d.Name == n.Value {
		return
	}
	if note := fmt.Sprintf("the fault %s is now called %s", n.Value, d.Name); !slices.Contains(p.renameNotes, note) {
		p.renameNotes = append(p.renameNotes, note)
	}
	n.Value = d.Name
}
