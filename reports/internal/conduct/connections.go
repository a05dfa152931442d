package conduct

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// stubborn is how often a client must have dialled one dead server to show that it knows no other.
const stubborn = 3

// links are the connections of one life.
type links struct {
	opened map[int]int64 // those that are open, and since when
	lost   []*traffic    // lasting connections that were not replaced
	dials  []*traffic    // that have failed since the last connect
	most   []*traffic    // the longest such row
	nodes  groups[string, struct{}]
}

func (l *links) add(x *traffic) {
	l.nodes.at(x.Node)
	switch x.Kind {
	case history.AppConnect:
		if l.opened == nil {
			l.opened = map[int]int64{}
		}
		l.opened[x.Conn], l.lost, l.dials = x.At, l.lost[min(len(l.lost), 1):], nil
	case history.AppDial:
		if l.dials = append(l.dials, x); len(l.dials) > len(l.most) {
			l.most = l.dials
		}
	case history.AppDisconnect:
		lasting := x.At-l.opened[x.Conn] >= second
		if delete(l.opened, x.Conn); x.By != history.ByApplication && (lasting || len(l.opened) == 0) {
			l.lost = append(l.lost, x)
		}
	}
}

// Connections finds clients that gave up, or that know only one of several servers.
func (r *Run) Connections(servers int) (rep Report) {
	gone := rep.proof("never-reconnected", "Connections that never came back", fixReconnect)
	single := rep.proof("one-server", "Instances that know only one server", fixAllServers)
	refused := rep.hint("server-error", "Errors that a server sent to the application", lookAtPermissions)
	var all groups[*life, links]
	broken := 0
	for _, x := range r.of(history.AppDisconnect, history.AppDial, history.AppConnect) {
		if x.At <= r.end {
			all.at(r.lifeOf(x)).add(x)
		}
		if x.Kind == history.AppDisconnect && x.By != history.ByApplication {
			broken++
		}
	}
	for life, l := range all.all {
		for _, x := range l.lost {
			if life.endedBy == "" && r.hadTime(x.At, r.end) && !r.faults.Have(r.end) {
				gone.addAt(placeOf(x), "%s %s", disconnected(x), l.tried())
			}
		}
		if servers > 1 && len(l.nodes.keys) == 1 && len(l.most) >= stubborn {
			x := l.most[0]
			single.addAt(placeOf(x), "%s dialled %s %d times in vain from %s on, and never one of the other %d servers.",
				x.Instance, x.Node, len(l.most), seconds(x.At), servers-1)
		}
	}
	for _, x := range r.of(history.AppError) {
		timedOut := x.Text == "Stale Connection" || x.Text == "Authentication Timeout" // faults cause those
		if x.By == history.ByServer && !isSlowConsumer(x) && !timedOut {
			refused.addAt(placeOf(x), "%s to %s: %s", x.Node, x.Instance, x.Text)
		}
	}
	rep.Examined = broken + single.Count + refused.Count
	rep.Summary = fmt.Sprintf("%d connections broke. No instance gave up, or kept to one server.", broken)
	return rep
}

func disconnected(x *traffic) string {
	return fmt.Sprintf("%s lost its connection to %s at %s (%s).", x.Instance, x.Node, seconds(x.At),
		cmp.Or(x.Fault, "closed by the server"))
}

func (l *links) tried() string {
	if len(l.dials) == 0 {
		return "It has not replaced it."
	}
	last := l.dials[len(l.dials)-1]
	return fmt.Sprintf("It dialled %d more times, last at %s (%s).", len(l.dials), seconds(last.At), last.Text)
}

func isSlowConsumer(x *traffic) bool { return strings.HasPrefix(x.Text, "Slow Consumer") }

// Pace finds slow consumers. A client library drops messages after it has read them, so only its log
// shows that.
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
		if first := rd.missed.first; rd.durable && first != nil && rd.last.At-first.At > usualAckWait {
			behind.addAt(placeOf(rd.last), "%s is %s behind at the end: %d messages wait.", rd, seconds(rd.last.At-first.At),
				rd.missed.count)
		}
	}
	rep.Examined = len(r.of(history.AppDeliver))
	rep.Summary = fmt.Sprintf("%d messages were delivered. Neither a server nor the log tells of a slow consumer.",
		rep.Examined)
	return rep
}
