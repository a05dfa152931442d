package load

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Table is the list as a Markdown table.
func Table() string {
	var b strings.Builder
	b.WriteString("| `do` | `to` | what it does, and what must hold | options, with their defaults |\n|---|---|---|---|\n")
	for _, d := range All() {
		name := "`" + d.Name + "`"
		if d.Former != "" {
			name += " (or `" + d.Former + "`)"
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", name, d.Target(), d.Summary(), d.optionKeys())
	}
	return b.String()
}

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

func (d Definition) optionKeys() string {
	var all []string
	for _, o := range d.Options() {
		switch key := "`" + o.Key + "`"; {
		case o.Needed:
			all = append(all, key+" (needed)")
		default:
			all = append(all, strings.TrimSpace(key+" "+o.Default))
		}
	}
	return strings.Join(all, ", ")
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
