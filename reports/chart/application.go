package chart

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Layout of an instance's lane. The template has the places of its rows.
const (
	appLaneTall = 104.0
	trafficTall = 16.0 // above and below the line
	slotWidth   = 4.0  // records within it share one mark
	maxLogLabel = 48   // characters
)

// appLane is one instance of an application.
type appLane struct {
	Name           string
	Y              float64
	States         []bar  // connected, or running without a connection
	Sent, Received string // paths around y = 0
	Troubles       []bar
	Logs           []bar
}

// trafficOf has the records of each instance.
type trafficOf map[string][]*history.Traffic

func byInstance(h *history.History) trafficOf {
	all := trafficOf{}
	for _, x := range h.Traffic {
		if x.Instance != "" {
			all[x.Instance] = append(all[x.Instance], x)
		}
	}
	return all
}

// applications draws a lane for each instance.
func (c *Chart) applications(a axis, instances trafficOf, y float64) float64 {
	for _, name := range slices.Sorted(maps.Keys(instances)) {
		records := instances[name]
		slices.SortStableFunc(records, func(x, y *history.Traffic) int { return cmp.Compare(x.At, y.At) })
		l := appLane{Name: name, Y: y, States: states(a, records), Troubles: troubles(a, records),
			Logs: logMarks(a, records)}
		l.Sent, l.Received = messageRates(a, records)
		c.AppLanes = append(c.AppLanes, l)
		y += appLaneTall
	}
	return y
}

// states has a bar for each time in which an instance ran with the same nodes.
func states(a axis, records []*history.Traffic) (bars []bar) {
	nodes := map[int]string{} // by connection
	running, since := false, int64(0)
	drawUntil := func(at int64) {
		if running && a.x(at)-a.x(since) < 1 { // too short to see; the next bar covers it
			return
		}
		if running {
			bars = append(bars, stateBar(a, since, at, slices.Compact(slices.Sorted(maps.Values(nodes)))))
		}
		since = at
	}
	for _, x := range records {
		switch x.Kind {
		case history.AppStart, history.AppExit:
			drawUntil(x.At)
			running = x.Kind == history.AppStart
		case history.AppConnect:
			drawUntil(x.At)
			running, nodes[x.Conn] = true, x.Node
		case history.AppDisconnect:
			drawUntil(x.At)
			delete(nodes, x.Conn)
		}
	}
	drawUntil(int64(a.end))
	return bars
}

func stateBar(a axis, from, to int64, nodes []string) bar {
	class, label := "connected", strings.Join(nodes, " ")
	if len(nodes) == 0 {
		class, label = "unconnected", "no connection"
	}
	s := span(a, from, to, class, fmt.Sprintf("%s to %s: %s", text.Stamp(from), text.Stamp(to), label))
	b := bar{X: s.X, W: s.W, Class: s.Class, Title: s.Title}
	if width(label)+8 < b.W {
		b.Label = label
	}
	return b
}

// messageRates draws what was sent upwards and what was received downwards, on one scale.
func messageRates(a axis, records []*history.Traffic) (sent, received string) {
	var out, in [int(chartWidth / slotWidth)]float64
	for _, x := range records {
		switch slot := int(a.x(x.At) / slotWidth); x.Kind {
		case history.AppPublish, history.AppRespond:
			out[slot]++
		case history.AppDeliver:
			in[slot]++
		}
	}
	top := max(slices.Max(out[:]), slices.Max(in[:]))
	path := func(counts []float64, direction float64) string {
		var b strings.Builder
		for slot, n := range counts {
			if n > 0 {
				fmt.Fprintf(&b, "M%.0f 0v%.1f", (float64(slot)+0.5)*slotWidth, direction*max(3, trafficTall*n/top))
			}
		}
		return b.String()
	}
	return path(out[:], -1), path(in[:], 1)
}

// troubles marks the messages that did not go the usual way.
func troubles(a axis, records []*history.Traffic) (marks []bar) {
	for _, x := range records {
		crowded := len(marks) > 0 && a.x(x.At)-marks[len(marks)-1].X < 2*slotWidth
		if crowded || x.Subject+x.Stream == "" || !x.Troubled() {
			continue
		}
		why := "no answer"
		if x.Kind == history.AppDeliver {
			why = "redelivered"
		}
		marks = append(marks, bar{At: x.At / 1e6, X: r1(a.x(x.At)),
			Title: fmt.Sprintf("%s %s %s: %s", text.Stamp(x.At), x.Kind, x.Subject, cmp.Or(x.Fault, x.Text, why))})
	}
	return marks
}

// logMarks has a mark for each log line and exit. Of lines that share a place, it shows the first
// alarming one.
func logMarks(a axis, records []*history.Traffic) (marks []bar) {
	for _, x := range records {
		if x.Kind != history.AppLog && x.Kind != history.AppExit {
			continue
		}
		m := bar{At: x.At / 1e6, X: r1(a.x(x.At)), Class: "plain", Title: text.Ellipsis(text.Undated(x.Text), 200)}
		if x.Troubled() && x.By != history.ByHarness {
			m.Class = "alarm"
		}
		switch last := len(marks) - 1; {
		case last < 0 || m.X-marks[last].X >= slotWidth:
			marks = append(marks, m)
		case m.Class == "alarm" && marks[last].Class != "alarm":
			marks[last] = m
		}
	}
	labelLogs(marks)
	return marks
}

// labelLogs writes out the lines that have room, alarming ones first.
func labelLogs(marks []bar) {
	for _, class := range []string{"alarm", "plain"} {
		for i, m := range marks {
			label := text.Ellipsis(m.Title, maxLogLabel)
			x := r1(min(m.X, chartWidth-gutterRight-width(label)))
			overlaps := func(o bar) bool {
				return o.Label != "" && x < o.LabelX+width(o.Label)+12 && o.LabelX < x+width(label)+12
			}
			if m.Class == class && !slices.ContainsFunc(marks, overlaps) {
				marks[i].Label, marks[i].LabelX = label, x
			}
		}
	}
}
