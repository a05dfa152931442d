package app

import (
	"time"

	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// This file turns periodic samples of the tap's counters into a summary of an instance's activity.
// Comparing the summaries from before and after the faults reveals an instance that has reconnected
// but no longer works.
//
// An instance is one replica of the user's application, and the tap is the proxy that counts its NATS messages and
// logins.

// A flow records the polls that saw new messages in one direction.
type flow struct {
	polls       int
	first, last time.Time
}

// A flow is steady if it spans this much time and this many polls. A shorter burst may be just
// startup work, which the application need not repeat after the faults.
const (
	steadyDuration = 2 * time.Second
	steadyPolls    = 3
)

func (f *flow) add(sawMessages bool, now time.Time) {
	if !sawMessages {
		return
	}
	if f.polls++; f.polls == 1 {
		f.first = now
	}
	f.last = now
}

func (f *flow) seen() bool   { return f.polls > 0 }
func (f *flow) steady() bool { return f.polls >= steadyPolls && f.last.Sub(f.first) >= steadyDuration }

// activity summarizes what the tap saw of an instance during a period.
type activity struct {
	connected      bool // has a connection now, or logged in during the period
	listens        bool // now subscribes to more than replies to its own requests
	sent, received flow
}

// A watch accumulates an instance's activity, starting from the counters in firstSample.
type watch struct {
	activity
	firstSample, lastSample tap.Activity // the samples at the start of the period, and at the latest poll
}

// add takes in one sample of the tap's cumulative counters.
func (w *watch) add(sample tap.Activity, now time.Time) {
	w.connected, w.listens = sample.Open > 0 || sample.Logins > w.firstSample.Logins, sample.Listens
	w.sent.add(sample.Sent > w.lastSample.Sent, now)
	w.received.add(sample.Received > w.lastSample.Received, now)
	w.lastSample = sample
}

// whyDisconnected explains why the instance has no connection.
func (w *watch) whyDisconnected() string {
	if w.lastSample.LastCloseReason == "" {
		return "it has dialled no node"
	}
	return "no node has a connection from it; the last one ended with: " + w.lastSample.LastCloseReason
}

// missingSince describes what a connected instance did before the faults but no longer does, or
// returns "".
func (a activity) missingSince(before activity) string {
	// A pure publisher has no other sign of life, so it must send again even if it was not steady.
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
