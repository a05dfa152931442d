package script

import (
	"fmt"
	"regexp"
	"slices"
)

// generatedLabel matches the label of a fault that has none in its experiment file. The number counts requests, so it
// means nothing to the file's author: a fault after 15,000 publishes is step-15002.
var generatedLabel = regexp.MustCompile(`^step-\d+$`)

// LabelledByLine returns a copy of the script in which generated labels name the fault's line in the experiment file:
// line-7, and line-7.2 for a second fault from that line. Reports and errors show a fault by its label.
func (s Script) LabelledByLine() Script {
	taken := map[string]bool{}
	for _, f := range s.Faults() {
		taken[f.Label] = true
	}
	renamed := map[string]string{}
	s.Steps = slices.Clone(s.Steps)
	for i, step := range s.Steps {
		if step.Do == Fault && step.Line > 0 && generatedLabel.MatchString(step.Fault.Label) {
			label := fmt.Sprint("line-", step.Line)
			for n := 2; taken[label]; n++ {
				label = fmt.Sprintf("line-%d.%d", step.Line, n)
			}
			taken[label] = true
			renamed[step.Fault.Label] = label
		}
		if label, ok := renamed[step.Fault.Label]; ok { // the fault, or its heal
			s.Steps[i].Fault.Label = label
		}
	}
	return s
}
