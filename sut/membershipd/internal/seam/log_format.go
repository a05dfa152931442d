package seam

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// This file splits the format strings that nats-server passes to its logger, and renders them as log lines. The split
// also tells log_match.go which component has logged a line.

// A logSource is the component of the server that logs a line. Every component other than the server itself prefixes
// the format with a label, such as "Filestore [ORDERS] ".
type logSource int

const (
	fromServer logSource = iota
	fromStore
	fromRaft
	fromRoute
	fromClient // any other connection
)

// labels has the pattern of each source's label. Text chosen by a user cannot end a label early: stream names contain
// no white space, and client names are quoted.
var labels = []struct {
	source  logSource
	pattern *regexp.Regexp
}{
	{fromStore, regexp.MustCompile(`^Filestore \[\S*\] `)},
	{fromRaft, regexp.MustCompile(`^RAFT \[\S* - \S*\] `)},
	{fromRoute, regexp.MustCompile(`^\S* - rid:\d+ - `)},
	{fromClient, regexp.MustCompile(`^\S* - \w+:\d+ - ("(\\.|[^"\\])*" - )*`)},
}

// splitLabel splits a format string into its label, which may be empty, and the rest.
func splitLabel(format string) (s logSource, label, rest string) {
	for _, l := range labels {
		if label := l.pattern.FindString(format); label != "" {
			return l.source, label, format[len(label):]
		}
	}
	return fromServer, "", format
}

// renderLine formats a log line. Unlike fmt.Sprintf, it does not interpret a % in the label, or in a format without
// arguments. It escapes control characters, because not every slog handler does.
func renderLine(format string, v []any) string {
	source, label, rest := splitLabel(format)
	if source == fromRoute || source == fromClient { // the server has doubled the % before an IPv6 zone
		address, names, _ := strings.Cut(label, " ")
		label = strings.ReplaceAll(address, "%%", "%") + " " + names
	}
	if len(v) > 0 {
		rest = fmt.Sprintf(rest, v...)
	}
	var line strings.Builder
	for _, r := range label + rest {
		if unicode.IsControl(r) {
			line.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			line.WriteRune(r)
		}
	}
	return line.String()
}
