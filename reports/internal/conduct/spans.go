package conduct

import "github.com/unibus/unibus/reports/internal/semantics"

type (
	span  = semantics.Span
	spans = semantics.Spans
)

func between(from, to int64) span { return semantics.Between(from, to) }

// spansByInstance maps an instance to time spans.
type spansByInstance map[string]spans

func (by spansByInstance) add(instance string, s span) { by[instance] = append(by[instance], s) }

func (by spansByInstance) merged() spansByInstance {
	for instance, ss := range by {
		by[instance] = ss.Merged()
	}
	return by
}
