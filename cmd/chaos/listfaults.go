package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// listedFault is a fault or an operator action as 'chaos list --faults --json' shows it.
type listedFault struct {
	Name       string               `json:"name"`
	Group      string               `json:"group"`
	Doc        string               `json:"doc"`
	Target     faults.Object        `json:"target"`
	Parameters []faults.Parameter   `json:"parameters,omitempty"`
	Needs      []cluster.Capability `json:"needs,omitempty"`
}

func listFaults(out io.Writer, asJSON bool) error {
	var rows []listedFault
	for _, d := range faults.Definitions() {
		rows = append(rows, listedFault{Name: d.Name, Group: d.Group, Doc: d.Doc, Target: cmp.Or(d.On, "nodes"),
			Parameters: d.Parameters(), Needs: d.Needs()})
	}
	if asJSON {
		return json.NewEncoder(out).Encode(rows)
	}
	tw := tabwriter.NewWriter(out, 0, 2, 2, ' ', 0)
	for _, f := range rows {
		_, _ = fmt.Fprintf(tw, "%s\t%s\t%s\n", f.Name, f.Group, f.Doc) // Flush returns the first error
		for _, p := range f.Parameters {
			_, _ = fmt.Fprintf(tw, "\t\t  %s\n", p)
		}
	}
	return tw.Flush()
}
