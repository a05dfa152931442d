package experiment

import (
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/faults"
)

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
