package load

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Target describes the kind of target and its default, for example "stream (ORDERS)".
func (d Definition) Target() string {
	if d.Default == "" {
		return string(d.To)
	}
	return fmt.Sprintf("%s (%s)", d.To, d.Default)
}

// Summary returns Doc, prefixed with "membershipd: " if the workload does not run on plain
// nats-server.
func (d Definition) Summary() string {
	if d.RunsOn(cluster.NATSServer) {
		return d.Doc
	}
	return "membershipd: " + d.Doc
}

// String describes the option, for example "the number of clients (default 3, at most 200)".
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
