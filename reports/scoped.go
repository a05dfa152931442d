package reports

import (
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// scoped is a figure with what its claim has measured. Most claims time only some streams or clients, and a
// headline must not pass that off as the time of all.
type scoped struct {
	Value float64 // 0 if it was not measured
	of    string  // "ORDERS", or "pub*, kv*"; "" for all
}

func scopedBy(claim Claim, value float64) scoped {
	var names []string
	pattern := func(prefix string) string { return prefix + "*" }
	if c, ok := paramsOf[check.Availability](claim); ok {
		names = c.Targets
	}
	if c, ok := paramsOf[check.DeliveryGap](claim); ok {
		names = slices.Sorted(maps.Keys(c.Consumers))
	}
	if c, ok := paramsOf[check.ClientGaps](claim); ok {
		names = converted(c.Clients, pattern)
	}
	if c, ok := paramsOf[check.Disruption](claim); ok {
		names = converted(c.Clients, pattern)
	}
	const brief = 80
	return scoped{value, text.Ellipsis(strings.Join(names, ", "), brief)}
}

// largest returns the first of equal ones.
func largest(all ...scoped) (most scoped) {
	for _, s := range all {
		if s.Value > most.Value {
			most = s
		}
	}
	return most
}

// seconds is "5.3 s (ORDERS)".
func (s scoped) seconds() string {
	if s.of == "" {
		return text.Number(s.Value) + " s"
	}
	return text.Number(s.Value) + " s (" + s.of + ")"
}
