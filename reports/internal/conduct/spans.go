package conduct

import "github.com/unibus/unibus/reports/internal/semantics"

type (
	span  = semantics.Span
	spans = semantics.Spans
)

func between(from, to int64) span { return semantics.Between(from, to) }

// spansBy maps an instance to time spans.
type spansBy map[string]spans

func (by spansBy) add(instance string, s span) { by[instance] = append(by[instance], s) }

func (by spansBy) merged() spansBy {
	for instance, ss := range by {
		by[instance] = ss.Merged()
	}
	return by
}
