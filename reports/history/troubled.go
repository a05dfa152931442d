package history

import (
	"slices"
	"strings"
)

// Troubled reports whether x is worth highlighting in a report: an error, a disconnect, an exit, a
// redelivery, a publish whose success the application did not see, or a log line that suggests a
// problem. It is a heuristic, and no verdict depends on it.
func (x *Traffic) Troubled() bool {
	switch x.Kind {
	case AppDial, AppError, AppDisconnect, AppExit:
		return true
	case AppLog:
		line := strings.ToLower(x.Text)
		return slices.ContainsFunc(problemWords, func(word string) bool { return strings.Contains(line, word) })
	case AppPublish:
		return x.Fault != "" || x.Reply && x.Outcome != OK
	}
	return x.Fault != "" || x.Kind == AppDeliver && x.Count > 1
}

var problemWords = []string{"error", "warn", "fail", "fatal", "panic", "exception", "timeout", "deadline", "disconnect"}
