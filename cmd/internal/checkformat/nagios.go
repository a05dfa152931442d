package checkformat

import (
	"fmt"
	"io"
	"strings"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/checkup"
)

// Nagios reads only 4 KB of a plugin's output. These length limits leave room for the performance
// data.
const (
	maxExampleLen = 200
	maxMessageLen = 3500
)

var nagiosLabels = map[checkup.Severity]string{checkup.Critical: "Crit", checkup.Warning: "Warn", checkup.Note: "Note"}

// Nagios writes the report as one line of Nagios plugin output: the status, the findings and the
// performance data. See [StatusOf] for failOn.
func Nagios(w io.Writer, r *checkup.Report, failOn checkup.Severity) error {
	status := StatusOf(r, failOn)
	segments := []string{itemName(r)}
	if status == OK {
		segments = append(segments, "OK:"+r.Coverage.String())
	}
	for _, f := range r.Findings {
		segments = append(segments, nagiosLabels[f.Severity]+":"+f.Problem+" ["+f.ID+"]"+summarize(f.Evidence))
	}
	if len(r.Missing) > 0 {
		segments = append(segments, "Unknown:The check is incomplete"+summarize(r.Missing))
	}
	message := strings.ReplaceAll(text.OneLine(strings.Join(segments, " ")), "|", "¦") // "|" starts perfData
	if len(message) > maxMessageLen {
		message = strings.ToValidUTF8(message[:maxMessageLen], "") + "…"
	}
	var perfData []string
	for _, f := range metrics(r) {
		perfData = append(perfData, fmt.Sprint(f.name, "=", f.value))
	}
	_, err := fmt.Fprintln(w, status, message, "|", strings.Join(perfData, " "))
	return err
}

// summarize returns the first of lines in parentheses, with a count of the remaining lines.
func summarize(lines []string) string {
	switch len(lines) {
	case 0:
		return ""
	case 1:
		return " (" + text.Ellipsis(lines[0], maxExampleLen) + ")"
	}
	return fmt.Sprintf(" (%s, and %d more)", text.Ellipsis(lines[0], maxExampleLen), len(lines)-1)
}
