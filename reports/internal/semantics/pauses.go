package semantics

import "github.com/unibus/unibus/reports/history"

// Pauses returns the times in which the plan had stopped the clients. They are part of no gap.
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
