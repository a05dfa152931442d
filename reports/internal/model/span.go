package model

import "math"

// forever is a time after the end of every record.
const forever = math.MaxInt64

// Span is the time within which something happened, in ns of the record. It cannot have happened
// before From, and it has certainly happened by To. To is forever if it may never have.
type Span struct{ From, To int64 }

// never is the span of what certainly did not happen.
var never = Span{forever, forever}

// before reports whether s certainly happened before o can have.
func (s Span) before(o Span) bool { return s.To < o.From }

// first returns the span of whichever of the two happened first.
func (s Span) first(o Span) Span { return Span{min(s.From, o.From), min(s.To, o.To)} }

// last returns the span by which both have happened.
func (s Span) last(o Span) Span { return Span{max(s.From, o.From), max(s.To, o.To)} }
