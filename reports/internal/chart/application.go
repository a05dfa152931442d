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

// This file draws a lane for each instance of the user's application under test. A lane shows the nodes to which
// the instance was connected, its message rates, its failed or redelivered messages, and its log lines.

// Dimensions of an instance's lane, in pixels unless noted. The template positions the rows within the lane.
const (
	appLaneHeight = 104.0
	trafficHeight = 16.0 // of the tallest rate bar, above or below the baseline
	slotWidth     = 4.0  // records that fall into one slot share a mark
	maxLogLabel   = 48   // characters
)

// appLane is the template data for one application instance.
type appLane struct {
	Name           string
	Y              float64
	States         []bar  // connected, or running without a connection
	Sent, Received string // SVG paths, relative to a baseline at y = 0
	Troubles       []bar
	Logs           []bar
}

// trafficByInstance maps the name of an application instance to its traffic records.
type trafficByInstance map[string][]*history.Traffic

func groupByInstance(h *history.History) trafficByInstance {
	instances := trafficByInstance{}
	for _, x := range h.Traffic {
		if x.Instance != "" {
			instances[x.Instance] = append(instances[x.Instance], x)
		}
	}
	return instances
}

// applications adds a lane for each instance, starting at y, and returns the y below the last lane.
func (c *Chart) applications(a axis, instances trafficByInstance, y float64) float64 {
	for _, name := range slices.Sorted(maps.Keys(instances)) {
		records := instances[name]
		slices.SortStableFunc(records, func(x, y *history.Traffic) int { return cmp.Compare(x.At, y.At) })
		l := appLane{Name: name, Y: y, States: stateBars(a, records), Troubles: problemMarks(a, records),
			Logs: logMarks(a, records)}
		l.Sent, l.Received = messageRates(a, records)
		c.AppLanes = append(c.AppLanes, l)
		y += appLaneHeight
	}
	return y
}

// stateBars returns a bar for each interval in which an instance was running and its connections did not change.
// records must be sorted by time.
func stateBars(a axis, records []*history.Traffic) (bars []bar) {
	nodes := map[int]string{} // by connection ID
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
			running = true
			nodes[x.Conn] = x.Node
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
	if width(label)+8 < b.W { // the label fits, with 8 pixels of padding
		b.Label = label
	}
	return b
}

// messageRates returns SVG paths for the number of messages per slot. Sent messages point up and received messages
// point down, on the same scale.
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
	peak := max(slices.Max(out[:]), slices.Max(in[:]))
	path := func(counts []float64, direction float64) string {
		var b strings.Builder
		for slot, n := range counts {
			if n > 0 {
				// A vertical line in the middle of the slot, at least 3 pixels long so that one message is visible.
				fmt.Fprintf(&b, "M%.0f 0v%.1f", (float64(slot)+0.5)*slotWidth, direction*max(3, trafficHeight*n/peak))
			}
		}
		return b.String()
	}
	return path(out[:], -1), path(in[:], 1)
}

// problemMarks returns marks for the messages that failed, got no reply, were hit by a fault or were redelivered.
// It skips a mark that would crowd the previous mark.
func problemMarks(a axis, records []*history.Traffic) (marks []bar) {
	for _, x := range records {
		crowded := len(marks) > 0 && a.x(x.At)-marks[len(marks)-1].X < 2*slotWidth
		// A record with neither subject nor stream, such as a log line, is not a message.
		if crowded || x.Subject+x.Stream == "" || !x.Troubled() {
			continue
		}
		why := "no answer"
		if x.Kind == history.AppDeliver {
			why = "redelivered"
		}
		// A bar's At is in milliseconds, and r1 rounds to one decimal.
		marks = append(marks, bar{At: x.At / 1e6, X: r1(a.x(x.At)),
			Title: fmt.Sprintf("%s %s %s: %s", text.Stamp(x.At), x.Kind, x.Subject, cmp.Or(x.Fault, x.Text, why))})
	}
	return marks
}

// logMarks returns a mark for each log line and process exit. If several fall into one slot, it keeps the first
// that indicates a problem, or else the first.
func logMarks(a axis, records []*history.Traffic) (marks []bar) {
	for _, x := range records {
		if x.Kind != history.AppLog && x.Kind != history.AppExit {
			continue
		}
		m := bar{At: x.At / 1e6, X: r1(a.x(x.At)), Class: "plain", Title: text.Ellipsis(text.Undated(x.Text), 200)}
		if x.Troubled() && x.By != history.ByHarness { // an exit that the test itself caused is no alarm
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

// labelLogs labels as many marks with their log line as fit without overlapping. Alarms get space first.
func labelLogs(marks []bar) {
	for _, class := range []string{"alarm", "plain"} {
		for i, m := range marks {
			label := text.Ellipsis(m.Title, maxLogLabel)
			x := r1(min(m.X, chartWidth-gutterRight-width(label)))
			overlaps := func(o bar) bool { // labels stay 12 pixels apart
				return o.Label != "" && x < o.LabelX+width(o.Label)+12 && o.LabelX < x+width(label)+12
			}
			if m.Class == class && !slices.ContainsFunc(marks, overlaps) {
				marks[i].Label, marks[i].LabelX = label, x
			}
		}
	}
}
