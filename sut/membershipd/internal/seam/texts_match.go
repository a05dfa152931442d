package seam

import (
	"errors"
	"strings"
	"syscall"
)

// matchLine takes the arguments of a call of the server's logger. Most lines are no event.
func matchLine(level logLevel, format string, v []any) Event {
	for _, t := range texts {
		if t.level != level || len(t.args) != len(v) || !strings.HasSuffix(format, t.format) {
			continue
		}
		if source, _, rest := splitLabel(format); source != t.source || rest != t.format {
			continue
		}
		e := Event{Kind: t.kind}
		if e.takeAll(t.args, v) {
			return e
		}
	}
	return Event{}
}

// An arg says what an argument of a line must be.
type arg int

const (
	argUnused arg = iota
	argAccount
	argStream
	argConsumer
	argGroup
	argPath
	argCause    // any error
	argRefusal  // the other side's protocol error for a failed login
	argNoLeader // the error of a catch-up without a leader
	argNoSpace  // an error that the server takes for a full disk
	argFirst    // the number of a first attempt
	argClosed   // the error of a port or a connection that the other side has closed
)

// takeAll stops at the first value that does not fit its argument, and then returns false.
func (e *Event) takeAll(args []arg, values []any) bool {
	for i, a := range args {
		if !e.take(a, values[i]) {
			return false
		}
	}
	return true
}

// take reports whether the value is such an argument.
func (e *Event) take(a arg, value any) (ok bool) {
	switch a {
	case argUnused:
		return true
	case argAccount:
		e.Account, ok = value.(string)
	case argStream:
		e.Stream, ok = value.(string)
	case argConsumer:
		e.Consumer, ok = value.(string)
	case argGroup:
		e.Group, ok = value.(string)
	case argPath:
		e.Path, ok = value.(string)
	case argCause:
		e.Err, ok = value.(error)
	case argRefusal:
		return value == "'"+refusalText+"'"
	case argFirst:
		return value == 1
	case argClosed:
		e.Err, _ = value.(error)
		return errors.Is(e.Err, syscall.ECONNREFUSED) || errors.Is(e.Err, syscall.ECONNRESET) ||
			errors.Is(e.Err, syscall.EPIPE)
	case argNoLeader:
		e.Err, ok = value.(error)
		return ok && errors.Unwrap(e.Err) != nil && errors.Unwrap(e.Err).Error() == noLeaderText
	case argNoSpace:
		// This must be the server's own test, since the event says what the server does next. Names of streams have
		// no spaces. Only the error for Nats-Expected-Last-Msg-Id quotes a header, and the firewall removes that.
		e.Err, ok = value.(error)
		return ok && strings.Contains(e.Err.Error(), noSpaceText)
	}
	return ok
}
