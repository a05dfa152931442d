package model

import "github.com/unibus/unibus/reports/internal/semantics"

// Local names for the types of package semantics that most rules use.
type (
	// Span bounds the time of an event: it cannot have happened before From, and has certainly happened
	// by To. To is forever if it may not have happened at all.
	Span           = semantics.Span
	amount         = semantics.Amount
	streamConfig   = semantics.StreamConfig
	consumerConfig = semantics.ConsumerConfig
	limit          = semantics.Limit
	source         = semantics.Source
)

const forever = semantics.Forever

// never is the span of an event that certainly did not happen.
var never = since(forever)

// wholeRun is the span of the entire history.
var wholeRun = since(0)

func span(from, to int64) Span        { return semantics.Between(from, to) }
func since(t int64) Span              { return semantics.Since(t) }
func saturatingAdd(t, d int64) int64  { return semantics.SaturatingAdd(t, d) }
func bounds(least, most int64) amount { return amount{Least: least, Most: most} }
