package logtext

import (
	"errors"
	"strings"
)

// An Event has the fields that its line names.
type Event struct {
	Kind                      Kind
	Account, Stream, Consumer string
	Group                     string // of Raft
	Path                      string // of a block
	Err                       error
}

// Match takes the arguments of a call of the server's logger. Most lines are of the kind None.
func Match(level Level, format string, v []any) Event {
	for _, t := range texts {
		if t.level != level || len(t.args) != len(v) || !strings.HasSuffix(format, t.format) {
			continue
		}
		if source, _, rest := split(format); source != t.source || rest != t.format {
			continue
		}
		e, fits := Event{Kind: t.kind}, true
		for i, a := range t.args {
			fits = fits && e.take(a, v[i])
		}
		if fits {
			return e
		}
	}
	return Event{}
}

// An arg says what an argument of a line must be.
type arg int

const (
	unused arg = iota
	account
	stream
	consumer
	group
	path
	cause    // any error
	refusal  // the other side's protocol error for a failed login
	noLeader // the error of a catch-up without a leader
	noSpace  // an error that the server takes for a full disk
)

// take reports whether the value is such an argument.
func (e *Event) take(a arg, value any) (ok bool) {
	switch a {
	case unused:
		return true
	case account:
		e.Account, ok = value.(string)
	case stream:
		e.Stream, ok = value.(string)
	case consumer:
		e.Consumer, ok = value.(string)
	case group:
		e.Group, ok = value.(string)
	case path:
		e.Path, ok = value.(string)
	case cause:
		e.Err, ok = value.(error)
	case refusal:
		return value == "'"+refusalText+"'"
	case noLeader:
		return e.take(cause, value) && errors.Unwrap(e.Err) != nil && errors.Unwrap(e.Err).Error() == noLeaderText
	case noSpace:
		// This must be the server's own test, since the event says what the server does next. Names of streams have
		// no spaces. Only the error for Nats-Expected-Last-Msg-Id quotes a header, and the firewall removes that.
		return e.take(cause, value) && strings.Contains(e.Err.Error(), noSpaceText)
	}
	return ok
}
