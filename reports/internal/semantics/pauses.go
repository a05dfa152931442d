package semantics

import "github.com/unibus/unibus/reports/history"

// Pauses returns the intervals in which the plan had paused the clients. Measurements of gaps and
// delays exclude them.
func Pauses(h *history.History) (all Spans) {
	for i := range h.Events {
		if e := &h.Events[i]; e.Kind == history.ClientsResumed {
			if from, ok := e.Data["paused"].(float64); ok {
				all = append(all, Span{int64(from), e.At})
			}
		}
	}
	return all.Merged()
}
