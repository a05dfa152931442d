package conduct

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file checks that clients reconnect, and that they keep up with their messages.
//
// The history does not say which connection replaces which, so each new connection of a process makes
// up for its oldest lost one. A connection that lasted less than a second while others stayed open need
// not be replaced.
//
// The input is the traffic that a proxy between the application and NATS has recorded. An instance is one replica of
// the application, and a process is one execution of an instance. A dial is a connection attempt that ended before the
// login.

// minFailedDials is how many dials in a row must fail, in a process that only ever tried one server, to
// show that it knows no other server.
const minFailedDials = 3

// connections tracks the connections of one process.
type connections struct {
	openedAt     map[int]int64                // open connection -> when it was opened
	lost         []*traffic                   // disconnects that no new connection has made up for
	dials        []*traffic                   // failed dials since the last connect
	longestDials []*traffic                   // the longest series of failed dials
	nodes        orderedMap[string, struct{}] // the set of nodes that the process has tried
}

func (c *connections) add(x *traffic) {
	c.nodes.getOrCreate(x.Node) // adds the node to the set
	switch x.Kind {
	case history.AppConnect:
		if c.openedAt == nil {
			c.openedAt = map[int]int64{}
		}
		c.openedAt[x.Conn] = x.At
		if len(c.lost) > 0 {
			c.lost = c.lost[1:] // this connection replaces the oldest lost one
		}
		c.dials = nil
	case history.AppDial:
		c.dials = append(c.dials, x)
		if len(c.dials) > len(c.longestDials) {
			c.longestDials = c.dials
		}
	case history.AppDisconnect:
		lastedASecond := x.At-c.openedAt[x.Conn] >= second
		closedByApplication := x.By == history.ByApplication
		delete(c.openedAt, x.Conn)
		if !closedByApplication && (lastedASecond || len(c.openedAt) == 0) {
			c.lost = append(c.lost, x)
		}
	}
}

// Connections finds clients that never reconnected, or that use only one server. servers is the number
// of servers that each instance was given.
func (r *Run) Connections(servers int) (rep Report) {
	gone := rep.newFailure("never-reconnected", "{connection|connections} {was|were} lost and never re-established",
		fixReconnect)
	single := rep.newFailure("one-server", "{instance|instances} tried to reconnect to only one server", fixAllServers)
	refused := rep.newWarning("server-error", "{error|errors} {was|were} sent to the application by a server",
		lookAtPermissions)
	var byProcess orderedMap[*process, connections]
	lostCount := 0
	for _, x := range r.records(history.AppDisconnect, history.AppDial, history.AppConnect) {
		if x.At <= r.end {
			byProcess.getOrCreate(r.processOf(x)).add(x)
		}
		if x.Kind == history.AppDisconnect && x.By != history.ByApplication {
			lostCount++
		}
	}
	for process, conns := range byProcess.all {
		// A lost connection counts only if its process still runs at the end, had a fault-free grace period to reconnect,
		// and no fault is active at the end.
		for _, x := range conns.lost {
			if process.endedBy == "" && r.hadGracePeriod(x.At, r.end) && !r.faults.Contain(r.end) {
				gone.addAt(placeOf(x), "%s %s", describeDisconnect(x), conns.describeDials())
			}
		}
		if servers > 1 && len(conns.nodes.keys) == 1 && len(conns.longestDials) >= minFailedDials {
			x := conns.longestDials[0]
			single.addAt(placeOf(x),
				"%s failed to connect to %s %d {time|times}, starting at %s, and never tried the %s.", x.Instance,
				x.Node, len(conns.longestDials), seconds(x.At), text.Count(servers-1, "other {server|servers}"))
		}
	}
	for _, x := range r.records(history.AppError) {
		timedOut := x.Text == "Stale Connection" || x.Text == "Authentication Timeout" // caused by faults
		if x.By == history.ByServer && !isSlowConsumer(x) && !timedOut {
			refused.addAt(placeOf(x), "%s sent an error to %s: %s", x.Node, x.Instance, x.Text)
		}
	}
	rep.Examined = lostCount + single.Count + refused.Count
	rep.Summary = fmt.Sprintf("%s lost. No instance stopped reconnecting, or tried only one server.",
		text.Count(lostCount, "{connection was|connections were}"))
	return rep
}

func describeDisconnect(x *traffic) string {
	return fmt.Sprintf("%s lost its connection to %s at %s (%s).", x.Instance, x.Node, seconds(x.At),
		cmp.Or(x.Fault, "closed by the server"))
}

func (c *connections) describeDials() string {
	if len(c.dials) == 0 {
		return "It opened no connection to replace it."
	}
	last := c.dials[len(c.dials)-1]
	return fmt.Sprintf("It then failed to connect %s, last at %s (%s).", text.Count(len(c.dials), "{time|times}"),
		seconds(last.At), last.Text)
}

func isSlowConsumer(x *traffic) bool { return strings.HasPrefix(x.Text, "Slow Consumer") }

// SlowConsumers finds slow consumers. A client library drops messages after it has read them from the
// connection, so only the application's log shows those drops. Errors during and shortly after a pause
// of the instance are ignored.
func (r *Run) SlowConsumers() (rep Report) {
	dropped := rep.newFailure("slow-consumer",
		"slow-consumer {event|events} dropped messages because the application could not keep up", fixSlowConsumer)
	behind := rep.newWarning("falls-behind",
		"{observation suggests|observations suggest} that the application cannot keep up", fixBacklog)
	paused := r.pauseSpans(semantics.AppAftermath)
	for _, x := range r.records(history.AppError, history.AppLog) {
		switch {
		case paused[x.Instance].Contain(x.At): // a frozen process falls behind through no fault of its own
		case x.Kind == history.AppLog && history.LogsSlowConsumer(x.Text):
			dropped.add(x.At, "%s logged: %s", x.Instance, x.Text)
		case x.Kind == history.AppLog: // any other log line
		case isSlowConsumer(x):
			dropped.add(x.At, "%s closed the connection of %s: %s.", x.Node, x.Instance, x.Text)
		case x.By == history.ByHarness: // the proxy reported the error, not a server
			behind.addAt(placeOf(x), "%s: %s.", x.Instance, x.Text)
		}
	}
	// Warn of a durable consumer whose oldest undelivered message is much older than its last delivery. The
	// threshold is nats-server's default ack_wait of 30 seconds.
	for _, rd := range r.readers().all {
		if first := rd.missed.first; rd.durable && first != nil && rd.lastDelivery.At-first.At > defaultAckWait {
			behind.addAt(placeOf(rd.lastDelivery), "%s is %s behind at the end of the run, with %s.", rd,
				seconds(rd.lastDelivery.At-first.At), text.Count(rd.missed.count, "pending {message|messages}"))
		}
	}
	rep.Examined = len(r.records(history.AppDeliver))
	rep.Summary = fmt.Sprintf("%s delivered. Neither a server nor the application's log reported a slow consumer.",
		text.Count(rep.Examined, "{message was|messages were}"))
	return rep
}
