package app

import (
	"time"

	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// flow is when messages were seen to pass in one direction.
type flow struct {
	polls       int
	first, last time.Time
}

// Messages that pass for this long, and in this many polls, are more than an application's start.
const (
	steadyFor   = 2 * time.Second
	steadyPolls = 3
)

func (f *flow) add(passed bool, now time.Time) {
	if !passed {
		return
	}
	if f.polls++; f.polls == 1 {
		f.first = now
	}
	f.last = now
}

func (f *flow) seen() bool   { return f.polls > 0 }
func (f *flow) steady() bool { return f.polls >= steadyPolls && f.last.Sub(f.first) >= steadyFor }

// activity is what the tap has seen of an instance during some time.
type activity struct {
	connected      bool // now, or with a short connection in that time
	listens        bool // now
	sent, received flow
}

// watch follows an instance from some time on.
type watch struct {
	activity
	began, last tap.Activity
}

func (w *watch) add(a tap.Activity, now time.Time) {
	w.connected, w.listens = a.Open > 0 || a.Logins > w.began.Logins, a.Listens
	w.sent.add(a.Sent > w.last.Sent, now)
	w.received.add(a.Received > w.last.Received, now)
	w.last = a
}

// absent explains an instance without a connection.
func (w *watch) absent() string {
	if w.last.Ended == "" {
		return "it has dialled no node"
	}
	return "no node has a connection from it; the last one ended with: " + w.last.Ended
}

// lacks tells what a connected application did before the faults, and does not do now.
func (a activity) lacks(before activity) string {
	onlySends := before.sent.seen() && !before.listens && !a.listens
	switch {
	case !a.sent.seen() && (before.sent.steady() || onlySends):
		return "it is connected, but no longer sends messages"
	case !a.received.seen() && before.received.steady():
		return "it is connected, but no longer receives messages"
	case before.listens && !a.listens && !a.sent.seen() && !a.received.seen():
		return "it is connected, but has lost its subscriptions"
	}
	return ""
}
