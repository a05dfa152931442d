package ledger

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// Aliases for the semantics types that nearly every rule uses.
type (
	// Span bounds the time of an event. See [semantics.Span].
	Span           = semantics.Span
	streamConfig   = semantics.StreamConfig
	consumerConfig = semantics.ConsumerConfig
)

const forever = semantics.Forever

// wholeRun is the span from the start of the run to forever.
var wholeRun = since(0)

func span(from, to int64) Span       { return semantics.Between(from, to) }
func since(t int64) Span             { return semantics.Since(t) }
func saturatingAdd(t, d int64) int64 { return semantics.SaturatingAdd(t, d) }

// without returns a copy of s without the elements for which drop returns true.
func without[T any](s []T, drop func(T) bool) []T { return slices.DeleteFunc(slices.Clone(s), drop) }
