package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file prepares the parts of a report that show the user's application: counters for each instance, log excerpts,
// and the recorded traffic.
//
// An instance is one replica of the application, and its traffic is what it was recorded to do, such as publishes and
// log lines. A witness is one piece of evidence for a failed claim.

// An instance holds the traffic counters of one application instance.
type instance struct {
	Name                         string
	Published, Unanswered        int
	Received, Redelivered, Acked int
	Starts, Connections          int
}

// instancesOf returns the counters of all application instances in h, sorted by name.
func instancesOf(h *history.History) []*instance {
	byName := map[string]*instance{}
	for _, x := range h.Traffic {
		if x.Instance == "" {
			continue
		}
		if byName[x.Instance] == nil {
			byName[x.Instance] = &instance{Name: x.Instance}
		}
		byName[x.Instance].count(x)
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *instance) int { return cmp.Compare(a.Name, b.Name) })
}

func (in *instance) count(x *history.Traffic) {
	switch {
	case x.Kind == history.AppStart:
		in.Starts++
	case x.Kind == history.AppConnect:
		in.Connections++
	case x.Kind == history.AppAck && x.Text == history.SaidAck:
		in.Acked++
	case x.Kind == history.AppPublish:
		in.Published++
		if x.Troubled() { // hit by a fault, or the application saw no success
			in.Unanswered++
		}
	case x.Kind == history.AppDeliver:
		in.Received++
		if deliveryCount := x.Count; deliveryCount > 1 {
			in.Redelivered++
		}
	}
}

// logAround returns the last few application log lines up to the time at, and the first few after it.
func logAround(h *history.History, at int64) []*history.Traffic {
	const before, after, within = 3, 2, int64(5 * time.Second)
	var lines []*history.Traffic
	for _, x := range h.Traffic {
		if x.Kind == history.AppLog && at > 0 && x.At >= at-within && x.At <= at+within {
			lines = append(lines, x)
		}
	}
	slices.SortStableFunc(lines, func(a, b *history.Traffic) int { return cmp.Compare(a.At, b.At) })
	i, _ := slices.BinarySearchFunc(lines, at+1, func(x *history.Traffic, t int64) int { return cmp.Compare(x.At, t) })
	return lines[max(0, i-before):min(len(lines), i+after)]
}

// describeTraffic formats a traffic record as one line.
func describeTraffic(x *history.Traffic) string {
	if x.Kind == history.AppLog {
		return x.Text
	}
	parts := []string{text.JoinSome(" ", string(x.Kind), x.Subject)}
	add := func(has bool, format string, args ...any) {
		if has {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	for _, k := range x.Keys {
		add(true, "%s=%s", k.By, k.Value)
	}
	add(len(x.Values) > 0, "value %s", strings.Join(x.Values, " "))
	add(x.MsgID != "", "Nats-Msg-Id %s", x.MsgID)
	add(x.Seq > 0, "%s #%d", text.JoinSome("/", x.Stream, x.Consumer), x.Seq)
	add(x.Count > 1, "delivery %d", x.Count)
	add(x.Duplicate, "a duplicate")
	add(x.Done > 0, "%s after %s", x.Outcome, text.Duration(x.Done-x.At))
	add(x.Kind == history.AppPublish && x.Reply && x.Done == 0, "no answer")
	add(x.Text != "" && x.Text != string(x.Kind), "%s", x.Text)
	add(x.By != "", "by the %s", x.By)
	add(x.Node != "", "at %s", x.Node)
	add(x.Fault != "", "hit by %s", x.Fault)
	return strings.Join(parts, ", ")
}

// maxPageTraffic limits the size of each group in pageTraffic.
const maxPageTraffic = 10_000

// pageTraffic selects the traffic records to embed in the HTML report, and returns the total before sampling. Records
// are grouped by relevance and each group is sampled separately, so that a flood of ordinary messages cannot displace
// the witnesses or the log.
func pageTraffic(h *history.History, diagnoses []reports.Diagnosis) (kept []*history.Traffic, all int) {
	const slot = int64(500 * time.Millisecond)
	// Time is divided into slots. exact has the times of the witnesses, and near has the numbers of their slots and of
	// the slots on either side.
	exact, near := map[int64]bool{}, map[int64]bool{}
	for _, d := range diagnoses {
		for _, w := range d.Evidence {
			exact[w.At], near[w.At/slot-1], near[w.At/slot], near[w.At/slot+1] = true, true, true, true
		}
	}
	var essential, troubled, logged, around, rest []*history.Traffic
	for _, x := range h.Traffic {
		if x.Kind == history.AppChange { // a stream or consumer change; the request that caused it is shown instead
			continue
		}
		switch {
		case x.Instance == "": // belongs to no instance, so it is not shown
		case exact[x.At] || x.Kind == history.AppStart || x.Kind == history.AppConnect:
			essential = append(essential, x)
		case x.Troubled():
			troubled = append(troubled, x)
		case x.Kind == history.AppLog:
			logged = append(logged, x)
		case near[x.At/slot]:
			around = append(around, x)
		default:
			rest = append(rest, x)
		}
	}
	for _, group := range [][]*history.Traffic{essential, troubled, logged, around, rest} {
		all += len(group)
		// Take n evenly spaced records.
		for i, n := 0, min(len(group), maxPageTraffic); i < n; i++ {
			kept = append(kept, group[int64(i)*int64(len(group))/int64(n)])
		}
	}
	slices.SortStableFunc(kept, func(a, b *history.Traffic) int { return cmp.Compare(a.At, b.At) })
	return kept, all
}
