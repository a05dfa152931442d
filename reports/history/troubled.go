package history

import (
	"slices"
	"strings"
)

// Troubled reports whether a reader should notice the record: an error, a redelivery, a publish
// whose success the application did not see, or a log line that sounds like one of these. No verdict
// depends on it.
func (x *Traffic) Troubled() bool {
	switch x.Kind {
	case AppDial, AppError, AppDisconnect, AppExit:
		return true
	case AppLog:
		line := strings.ToLower(x.Text)
		return slices.ContainsFunc(alarming, func(word string) bool { return strings.Contains(line, word) })
	case AppPublish:
		return x.Fault != "" || x.Reply && x.Outcome != OK
	}
	return x.Fault != "" || x.Kind == AppDeliver && x.Count > 1
}

var alarming = []string{"error", "warn", "fail", "fatal", "panic", "exception", "timeout", "deadline", "disconnect"}
