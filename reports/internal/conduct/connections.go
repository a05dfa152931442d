package conduct

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks that clients reconnect, and that they keep up with their messages.
//
// The history does not say which connection replaces which, so each new connection of a process makes
// up for its oldest lost one. A connection that lasted less than a second while others stayed open need
// not be replaced.

// minFailedDials is how many dials in a row must fail, in a process that only ever tried one server, to
// show that it knows no other server.
const minFailedDials = 3

// connections tracks the connections of one process.
type connections struct {
	opened       map[int]int64 // open connection -> when it was opened
	lost         []*traffic    // disconnects that no new connection has made up for
	dials        []*traffic    // failed dials since the last connect
	longestDials []*traffic    // the longest series of failed dials
	nodes        groups[string, struct{}]
}

func (l *connections) add(x *traffic) {
	l.nodes.at(x.Node)
	switch x.Kind {
	case history.AppConnect:
		if l.opened == nil {
			l.opened = map[int]int64{}
		}
		l.opened[x.Conn], l.lost, l.dials = x.At, l.lost[min(len(l.lost), 1):], nil
	case history.AppDial:
		if l.dials = append(l.dials, x); len(l.dials) > len(l.longestDials) {
			l.longestDials = l.dials
		}
	case history.AppDisconnect:
		lasting := x.At-l.opened[x.Conn] >= second
		if delete(l.opened, x.Conn); x.By != history.ByApplication && (lasting || len(l.opened) == 0) {
			l.lost = append(l.lost, x)
		}
	}
}

// Connections finds clients that never reconnected, or that use only one server. servers is the number
// of servers that each instance was given.
func (r *Run) Connections(servers int) (rep Report) {
	gone := rep.proof("never-reconnected", "Connections that never came back", fixReconnect)
	single := rep.proof("one-server", "Instances that know only one server", fixAllServers)
	refused := rep.hint("server-error", "Errors that a server sent to the application", lookAtPermissions)
	var all groups[*process, connections]
	broken := 0
	for _, x := range r.of(history.AppDisconnect, history.AppDial, history.AppConnect) {
		if x.At <= r.end {
			all.at(r.processOf(x)).add(x)
		}
		if x.Kind == history.AppDisconnect && x.By != history.ByApplication {
			broken++
		}
	}
	for process, l := range all.all {
		for _, x := range l.lost {
			if process.endedBy == "" && r.hadTime(x.At, r.end) && !r.faults.Have(r.end) {
				gone.addAt(placeOf(x), "%s %s", describeDisconnect(x), l.describeDials())
			}
		}
		if servers > 1 && len(l.nodes.keys) == 1 && len(l.longestDials) >= minFailedDials {
			x := l.longestDials[0]
			single.addAt(placeOf(x), "%s dialled %s %d times in vain from %s on, and never one of the other %d servers.",
				x.Instance, x.Node, len(l.longestDials), seconds(x.At), servers-1)
		}
	}
	for _, x := range r.of(history.AppError) {
		timedOut := x.Text == "Stale Connection" || x.Text == "Authentication Timeout" // caused by faults
		if x.By == history.ByServer && !isSlowConsumer(x) && !timedOut {
			refused.addAt(placeOf(x), "%s to %s: %s", x.Node, x.Instance, x.Text)
		}
	}
	rep.Examined = broken + single.Count + refused.Count
	rep.Summary = fmt.Sprintf("%d connections broke. No instance gave up, or kept to one server.", broken)
	return rep
}

func describeDisconnect(x *traffic) string {
	return fmt.Sprintf("%s lost its connection to %s at %s (%s).", x.Instance, x.Node, seconds(x.At),
		cmp.Or(x.Fault, "closed by the server"))
}

func (l *connections) describeDials() string {
	if len(l.dials) == 0 {
		return "It has not replaced it."
	}
	last := l.dials[len(l.dials)-1]
	return fmt.Sprintf("It dialled %d more times, last at %s (%s).", len(l.dials), seconds(last.At), last.Text)
}

func isSlowConsumer(x *traffic) bool { return strings.HasPrefix(x.Text, "Slow Consumer") }

// Pace finds slow consumers. A client library drops messages after it has read them from the
// connection, so only the application's log shows those drops. Errors during and shortly after a pause
// of the instance are ignored.
func (r *Run) Pace() (rep Report) {
	dropped := rep.proof("slow-consumer", "Times that messages were dropped, because the application was too slow",
		fixSlowConsumer)
	behind := rep.hint("falls-behind", "Signs that the application does not keep up", fixBacklog)
	paused := r.paused(semantics.AppAftermath)
	for _, x := range r.of(history.AppError, history.AppLog) {
		switch {
		case paused[x.Instance].Have(x.At):
		case x.Kind == history.AppLog && history.LogsSlowConsumer(x.Text):
			dropped.add(x.At, "%s logged: %s", x.Instance, x.Text)
		case x.Kind == history.AppLog:
		case isSlowConsumer(x):
			dropped.add(x.At, "%s closed the connection of %s: %s.", x.Node, x.Instance, x.Text)
		case x.By == history.ByHarness:
			behind.addAt(placeOf(x), "%s: %s.", x.Instance, x.Text)
		}
	}
	for _, rd := range r.readers().all {
		if first := rd.missed.first; rd.durable && first != nil && rd.last.At-first.At > defaultAckWait {
			behind.addAt(placeOf(rd.last), "%s is %s behind at the end: %d messages wait.", rd, seconds(rd.last.At-first.At),
				rd.missed.count)
		}
	}
	rep.Examined = len(r.of(history.AppDeliver))
	rep.Summary = fmt.Sprintf("%d messages were delivered. Neither a server nor the log tells of a slow consumer.",
		rep.Examined)
	return rep
}
