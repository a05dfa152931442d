package history

// crashPointNote is the name of the events that hold a [CrashPoint].
const crashPointNote = "crash point"

// A CrashPoint is a moment in the work of the application under test at which the harness tried to kill it.
type CrashPoint struct {
	App   string
	When  string // such as "before the ack to consumer ORDERS/billing"
	Fault string // the fault that kills an application at this point
	Hit   bool   // false if the application did not reach the point again
}

// Event returns the event that records p.
func (p CrashPoint) Event() Event {
	return Event{Kind: "note", Name: crashPointNote, Detail: p.When,
		Data: map[string]any{"app": p.App, "fault": p.Fault, "hit": p.Hit}}
}

// CrashPoints returns the crash points of a run, in the order in which the harness tried them.
func CrashPoints(h *History) (points []CrashPoint) {
	for _, e := range h.Events {
		if e.Kind == "note" && e.Name == crashPointNote {
			p := CrashPoint{When: e.Detail}
			p.App, _ = e.Data["app"].(string)
			p.Fault, _ = e.Data["fault"].(string)
			p.Hit, _ = e.Data["hit"].(bool)
			points = append(points, p)
		}
	}
	return points
}
