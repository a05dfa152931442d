package history

import "strings"

// Label is the fault's name without its number, and without a step's name that says no more.
func (f FaultRun) Label() string {
	label, _, _ := strings.Cut(f.Name, "#")
	if step, fault, ok := strings.Cut(label, " "); ok {
		step, _, _ = strings.Cut(step, ".") // a number follows for each further hit of one step
		if kind, _, _ := strings.Cut(fault, "["); strings.HasSuffix(step, kind) || strings.HasPrefix(step, "aim-") {
			return fault
		}
	}
	return label
}
