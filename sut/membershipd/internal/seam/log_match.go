package seam

import (
	"errors"
	"strings"
	"syscall"
)

// This file recognizes the lines of nats-server's log that stand for an Event (events.go). It compares a call of the
// logger with logPatterns (log_patterns.go), before the arguments are formatted. For example, the format "Starting
// restore for stream '%s > %s'" with two strings becomes an Event with the Account and the Stream set.

// matchLine returns the event for a call of the server's logger, or the zero Event if no pattern matches.
func matchLine(level logLevel, format string, v []any) Event {
	for _, t := range logPatterns {
		if t.level != level || len(t.args) != len(v) || !strings.HasSuffix(format, t.format) {
			continue
		}
		// The label is the prefix with which a store, Raft node or connection identifies itself.
		if source, _, rest := splitLabel(format); source != t.source || rest != t.format {
			continue
		}
		e := Event{Kind: t.kind}
		if e.matchArgs(t.args, v) {
			return e
		}
	}
	return Event{}
}

// An arg says what one argument of a log line must be for a pattern to match, and which Event field receives it.
type arg int

const (
	argUnused arg = iota
	argAccount
	argStream
	argConsumer
	argGroup
	argPath
	argCause        // any error
	argRefusal      // the peer's protocol error for failed authentication
	argNoLeader     // the error of a catch-up without a leader
	argNoSpace      // an error that the server treats as a full disk
	argFirstAttempt // an attempt number, which must be 1
	argClosed       // an error that means that the peer has closed its port or the connection
)

// matchArgs calls matchArg for each value, and reports whether all of them match.
func (e *Event) matchArgs(args []arg, values []any) bool {
	for i, a := range args {
		if !e.matchArg(a, values[i]) {
			return false
		}
	}
	return true
}

// matchArg reports whether value is what a requires, and stores it in the corresponding field of e, if any.
func (e *Event) matchArg(a arg, value any) (ok bool) {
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
	case argFirstAttempt:
		return value == 1
	case argClosed:
		e.Err, _ = value.(error)
		return errors.Is(e.Err, syscall.ECONNREFUSED) || errors.Is(e.Err, syscall.ECONNRESET) ||
			errors.Is(e.Err, syscall.EPIPE)
	case argNoLeader:
		e.Err, ok = value.(error)
		return ok && errors.Unwrap(e.Err) != nil && errors.Unwrap(e.Err).Error() == noLeaderText
	case argNoSpace:
		// This must be the same substring test that the server uses, since the event predicts what the server does
		// next. Users cannot inject the text: stream names have no spaces, and the only error that quotes a header is
		// the one for Nats-Expected-Last-Msg-Id, a header that the daemon's firewall removes by default.
		e.Err, ok = value.(error)
		return ok && strings.Contains(e.Err.Error(), noSpaceText)
	}
	return ok
}
