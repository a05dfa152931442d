package render

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// This file labels the figures in a report's headline, such as the longest outage, with what they cover. A claim is
// one checked statement about a run, and its checker's parameters say which streams or clients it timed.

// A scopedValue is a measurement together with the streams or clients that it covers. Most claims time only some
// streams or clients, and a headline must not present their result as if it covered all.
type scopedValue struct {
	Value float64 // 0 if it was not measured
	scope string  // "ORDERS", or "publishers, KV clients"; "" for all
}

// newScopedValue returns value with the scope given by the claim's parameters.
func newScopedValue(claim reports.Claim, value float64) scopedValue {
	var names []string
	// paramsOf succeeds only if the claim uses that checker, so at most one of these applies.
	if c, ok := paramsOf[check.Availability](claim); ok {
		names = c.Targets
	}
	if c, ok := paramsOf[check.DeliveryGap](claim); ok {
		names = slices.Sorted(maps.Keys(c.Consumers))
	}
	if c, ok := paramsOf[check.ClientGaps](claim); ok {
		names = mapSlice(c.Clients, clientKind)
	}
	if c, ok := paramsOf[check.Disruption](claim); ok {
		names = mapSlice(c.Clients, clientKind)
	}
	const maxLength = 120
	return scopedValue{value, text.Ellipsis(strings.Join(names, ", "), maxLength)}
}

// clientKinds describes the test clients by the prefixes of their names.
var clientKinds = map[string]string{
	"pub": "publishers", "kv": "KV clients", "pull": "pull consumers", "ordered": "ordered consumers",
	"watch": "watchers", "sub": "subscribers", "send": "core publishers", "req": "requesters",
	"app": "clients with default settings",
}

// clientKind describes the clients whose names start with prefix.
func clientKind(prefix string) string {
	return cmp.Or(clientKinds[strings.TrimSuffix(prefix, "-")], "clients named "+prefix+"*")
}

// largest returns the measurement with the highest value, or the first of several equal ones.
func largest(all ...scopedValue) (most scopedValue) {
	for _, s := range all {
		if s.Value > most.Value {
			most = s
		}
	}
	return most
}

// formatSeconds formats s like "5.3 s (ORDERS)".
func (s scopedValue) formatSeconds() string {
	if s.scope == "" {
		return text.Number(s.Value) + " s"
	}
	return text.Number(s.Value) + " s (" + s.scope + ")"
}
