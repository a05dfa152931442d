package load

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Target describes what Spec.To names, with its default: "stream (ORDERS)".
func (d Definition) Target() string {
	if d.Default == "" {
		return string(d.To)
	}
	return fmt.Sprintf("%s (%s)", d.To, d.Default)
}

// Summary is Doc, with the server that the workload needs.
func (d Definition) Summary() string {
	if d.RunsOn(cluster.NATSServer) {
		return d.Doc
	}
	return "membershipd: " + d.Doc
}

// String is such as "messages a second and client (default 10, at most 10000)".
func (o Option) String() string {
	var notes []string
	if o.Needed {
		notes = append(notes, "needed")
	}
	if o.Default != "" {
		notes = append(notes, "default "+o.Default)
	}
	if o.Max != "" {
		notes = append(notes, "at most "+o.Max)
	}
	if len(notes) == 0 {
		return o.Doc
	}
	return fmt.Sprintf("%s (%s)", o.Doc, strings.Join(notes, ", "))
}
