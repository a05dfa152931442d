package reports

import (
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// A scoped is a measurement together with the streams or clients that it covers. Most claims time only some streams or
// clients, and a headline must not present their result as if it covered all.
type scoped struct {
	Value float64 // 0 if it was not measured
	of    string  // "ORDERS", or "pub*, kv*"; "" for all
}

// scopedBy returns value with the scope given by the claim's parameters.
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
	const maxLength = 80
	return scoped{value, text.Ellipsis(strings.Join(names, ", "), maxLength)}
}

// largest returns the measurement with the highest value, or the first of several equal ones.
func largest(all ...scoped) (most scoped) {
	for _, s := range all {
		if s.Value > most.Value {
			most = s
		}
	}
	return most
}

// seconds formats s like "5.3 s (ORDERS)".
func (s scoped) seconds() string {
	if s.of == "" {
		return text.Number(s.Value) + " s"
	}
	return text.Number(s.Value) + " s (" + s.of + ")"
}
