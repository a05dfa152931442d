package history

import "strings"

// Label returns the fault's name for display. It drops the "#N" suffix, and drops the step name if
// that only repeats the fault's kind or begins with "aim-". For example, "kill kill[n2]#3" becomes
// "kill[n2]".
func (f FaultRun) Label() string {
	label, _, _ := strings.Cut(f.Name, "#")
	if step, fault, ok := strings.Cut(label, " "); ok {
		step, _, _ = strings.Cut(step, ".") // repeated injections of a step have the suffix ".N"
		if kind, _, _ := strings.Cut(fault, "["); strings.HasSuffix(step, kind) || strings.HasPrefix(step, "aim-") {
			return fault
		}
	}
	return label
}
