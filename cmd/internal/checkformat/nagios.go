package checkformat

import (
	"fmt"
	"io"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/sut/checkup"
)

// Nagios reads 4 KB of a plugin's output. These lengths leave room for the performance data.
const (
	maxExample = 200
	maxMessage = 3500
)

var nagiosLabels = map[checkup.Severity]string{checkup.Critical: "Crit", checkup.Warning: "Warn", checkup.Note: "Note"}

// Nagios writes the one line of a plugin: status, findings and performance data.
func Nagios(w io.Writer, r *checkup.Report, failOn checkup.Severity) error {
	status := StatusOf(r, failOn)
	words := []string{item(r)}
	if status == OK {
		words = append(words, "OK:"+r.Coverage.String())
	}
	for _, f := range r.Findings {
		words = append(words, nagiosLabels[f.Severity]+":"+f.Problem+" ["+f.ID+"]"+example(f.Evidence))
	}
	if len(r.Missing) > 0 {
		words = append(words, "Unknown:The check is incomplete"+example(r.Missing))
	}
	message := strings.ReplaceAll(reports.OneLine(strings.Join(words, " ")), "|", "¦") // a bar ends the text
	if len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage], "") + "…"
	}
	var data []string
	for _, f := range figures(r) {
		data = append(data, fmt.Sprint(f.name, "=", f.value))
	}
	_, err := fmt.Fprintln(w, status, message, "|", strings.Join(data, " "))
	return err
}

// example returns the first line in parentheses, and counts the others.
func example(lines []string) string {
	switch len(lines) {
	case 0:
		return ""
	case 1:
		return " (" + text.Ellipsis(lines[0], maxExample) + ")"
	}
	return fmt.Sprintf(" (%s, and %d more)", text.Ellipsis(lines[0], maxExample), len(lines)-1)
}
