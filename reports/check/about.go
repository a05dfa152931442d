package check

import "github.com/unibus/unibus/reports/history"

// About says in fields what the text of a [Witness] says in a sentence. A program that must tell failures apart reads
// these fields, so that the sentence can be reworded. A witness has only the fields that apply to it.
type About struct {
	// Facts are short IDs for the way in which the promise was broken, if there are several. Stored findings contain
	// them, so they never change.
	Facts  []string
	Object string // the stream or consumer
	Quote  string // what the history records as the words of a server, a client or the reader of a node's files

	Event    *history.Event    // the event that the witness describes
	Replicas []history.Replica // a replica that differs, followed by one of the majority
}

// about returns m with the fields for its witness.
func (m moment) about(a About) moment {
	m.fields = &a
	return m
}
