package judge

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// How package engine records that a step has failed.
const (
	stoppedNote   = "scenario stopped early"
	stoppedPrefix = "the cluster did not do what the next step needs: "
	errorNote     = "harness error" // its detail begins with the step
)

// stopReason is the sentence for [reports.Proof.Stopped]. An error of a step that the evidence does not
// list as the harness's is the cluster's too: it followed the exit of a server.
func stopReason(h *history.History, harnessErrors []string) string {
	step := ""
	aboutStep := func(err string) bool { return strings.HasPrefix(err, step+": ") }
	for _, e := range h.Events {
		why, ofStep := strings.CutPrefix(e.Detail, step+": ")
		switch {
		case e.Kind == "phase":
			step = e.Name
		case e.Kind != "note":
		case e.Name == stoppedNote, e.Name == errorNote && ofStep && !slices.ContainsFunc(harnessErrors, aboutStep):
			why = strings.ReplaceAll(strings.Replace(why, stoppedPrefix, "", 1), "\n", ": ")
			return fmt.Sprintf("The run stopped early at the step %q: %s", step, text.Sentence(why))
		}
	}
	return ""
}
