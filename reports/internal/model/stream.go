package model

import "github.com/unibus/unibus/reports/history"

// stream is one life of a stream: from its creation to its deletion.
type stream struct {
	account, name    string
	created, deleted Span
	entries          []*entry // by sequence
}

// entry is one sequence of a stream.
type entry struct {
	history.Message // as it is stored; Subject is "" if no client has seen it

	seq             uint64
	stored, removed Span
	op              *history.Op // that published it; nil if that is unknown, or the server did
}
