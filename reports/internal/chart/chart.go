// Package chart draws the charts of reports: it computes what the templates place in SVG.
package chart

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/overview"
	"github.com/unibus/unibus/reports/internal/refusal"
	"github.com/unibus/unibus/reports/text"
)

// Layout of the chart, in the units of its viewBox. Everything shares one time axis.
const (
	chartWidth  = 1240.0
	gutterLeft  = 104.0
	gutterRight = 14.0
	laneHeight  = 20.0
	panelGap    = 26.0
	latencyTall = 270.0
	rateTall    = 100.0
	stripTall   = 13.0
	charWidth   = 6.1 // of the chart's 11 px font, to see whether a label fits

	// MaxDots is the most operations that a chart draws.
	MaxDots      = 4000
	maxBadDots   = 2500 // of which failed and unknown
	perSlice     = 4    // acked operations kept of each slice of time, where they are too many
	maxFaultLane = 12
	maxLeadLane  = 4
	maxRateBins  = 600
	maxMarkRows  = 3
	maxSpans     = 4000 // of one health strip
)

// Chart is the data of the template. Paths are finished strings, because thousands of elements make
// a page slow.
type Chart struct {
	Width, Height          float64
	Left, Right            float64
	Top, Bottom            float64 // of the shaded bands and grid lines
	Ticks                  []tick
	Bands                  []band
	FaultLanes             []lane
	LeaderLanes            []lane
	AppLanes               []appLane
	Lat                    panel
	LatLow, LatHigh        float64 // powers of ten of milliseconds at the ends of the latency panel
	OK, Failed, Unknown    string
	NOK, NFailed, NUnknown int
	Never                  float64 // y of the row for operations without any answer; 0 for none
	Sampling               string
	Rate                   panel
	RateOK, RateBad        string
	RateUnit               string
	Strips                 []strip
	StripLabelY            float64
	Marks                  []mark
	MarksY                 float64
	AxisY                  float64
	Seconds                float64
}

type tick struct {
	X     float64
	Label string
}

type band struct {
	X, W  float64
	Class string
	Title string
}

type lane struct {
	Label string
	Y     float64
	Bars  []bar
}

type bar struct {
	At            int64 // ms in the record
	X, W          float64
	Class         string
	Title         string
	Label         string
	LabelX, TextY float64
}

type panel struct {
	Title string
	Y, H  float64
	Lines []tickY
}

type tickY struct {
	Y     float64
	Label string
}

type strip struct {
	Label string
	Y     float64
	Spans []band
}

type mark struct {
	X, Y  float64
	Label string
	Title string
	Class string
}

// axis maps ns to x.
type axis struct{ end float64 }

func (a axis) x(ns int64) float64 {
	f := min(1, max(0, float64(ns)/a.end))
	return gutterLeft + f*(chartWidth-gutterLeft-gutterRight)
}

// Draw draws the record on one time axis. It returns nil for an empty record, and for one that
// cannot be drawn: records may come from anyone.
func Draw(h *history.History, fs []history.FaultRun) (c *Chart) {
	defer func() {
		if recover() != nil {
			c = nil
		}
	}()
	return draw(h, fs)
}

func draw(h *history.History, fs []history.FaultRun) *Chart {
	end := h.End()
	for _, x := range h.Traffic {
		end = max(end, x.At)
	}
	if end <= 0 {
		return nil
	}
	a := axis{float64(end)}
	c := &Chart{Width: chartWidth, Left: gutterLeft, Right: chartWidth - gutterRight, Seconds: float64(end) / 1e9}
	c.Ticks = timeTicks(a)
	c.Bands = faultBands(a, fs, end)
	instances := groupByInstance(h)
	y := c.faults(a, fs, instances, end, 16)
	c.Top = y
	y = c.applications(a, instances, y)
	y = c.leaders(a, h, y)
	expected := refusal.Expected(h.Ops)
	y = c.latency(a, h, expected, y+42)
	y = c.rates(a, h, expected, y+panelGap)
	y = c.health(a, h, y+panelGap)
	c.Bottom, c.AxisY = y+4, y+18
	c.Height = c.marks(a, h, y+28) + 6
	return c
}

func timeTicks(a axis) []tick {
	secs := a.end / 1e9
	step := 0.1
	for _, s := range []float64{0.1, 0.2, 0.5, 1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21600, 86400} {
		if step = s; secs/s <= 16 {
			break
		}
	}
	var ts []tick
	for i := 0; float64(i)*step <= secs && i < 1000; i++ {
		ts = append(ts, tick{a.x(int64(float64(i) * step * 1e9)), text.Number(float64(i)*step) + " s"})
	}
	return ts
}

// faultBands shade the panels while a fault was in force, and lighter until its probe measured it
// gone.
func faultBands(a axis, fs []history.FaultRun, end int64) []band {
	var bs []band
	for _, f := range fs {
		if f.InForce == 0 {
			continue
		}
		if f.Action {
			bs = append(bs, span(a, f.Decided, f.InForce, "healing", f.Name))
			continue
		}
		bs = append(bs, span(a, f.InForce, cmp.Or(f.Healing, end), "inforce", f.Name+" active"))
		if f.Healing > 0 {
			bs = append(bs, span(a, f.Healing, cmp.Or(f.Healed, end), "healing", f.Name+" healing"))
		}
	}
	return bs
}

func span(a axis, from, to int64, class, title string) band {
	x := a.x(from)
	return band{X: r1(x), W: r1(max(1, a.x(to)-x)), Class: class, Title: title}
}

// faults draws a lane for each set of affected nodes, and for each kind of fault on instances.
func (c *Chart) faults(a axis, fs []history.FaultRun, instances trafficByInstance, end int64, y float64) float64 {
	at := map[string]int{}
	for _, f := range fs {
		key := "faults " + strings.Join(f.Nodes, " ")
		if f.Action {
			key = "operator"
		}
		if len(f.Nodes) > 0 && instances[f.Nodes[0]] != nil { // most are too short for a label
			key, _, _ = strings.Cut(f.Label(), "[")
		}
		k, ok := at[key]
		if !ok && len(c.FaultLanes) < maxFaultLane {
			k = len(c.FaultLanes)
			at[key] = k
			c.FaultLanes = append(c.FaultLanes, lane{Label: key, Y: y + float64(k)*laneHeight})
		} else if !ok {
			k = len(c.FaultLanes) - 1
			c.FaultLanes[k].Label = "more faults"
		}
		l := &c.FaultLanes[k]
		l.Bars = append(l.Bars, faultBars(a, f, end, l.Y)...)
	}
	for i := range c.FaultLanes {
		placeLabels(c.FaultLanes[i].Bars)
	}
	return y + float64(len(c.FaultLanes))*laneHeight
}

// faultBars are the stages of a fault: injected, in force, healing.
func faultBars(a axis, f history.FaultRun, end int64, y float64) []bar {
	short := f.Label()
	title := fmt.Sprintf("%s: injected %s", f.Name, text.Stamp(f.Decided))
	switch {
	case f.InForce > 0 && f.Action:
		title = fmt.Sprintf("%s: begun %s, done after %s", f.Name, text.Stamp(f.Decided), text.Duration(f.InForce-f.Decided))
	case f.InForce > 0:
		title += fmt.Sprintf(", active after %s", text.Duration(f.InForce-f.Decided))
	}
	if f.Healed > 0 {
		title += ", cleared " + text.Stamp(f.Healed)
	}
	if f.NotSeen != "" {
		title += ". Not seen: " + f.NotSeen
	}
	mk := func(from, to int64, class string) bar {
		b := span(a, from, to, class, title)
		return bar{At: from / 1e6, X: b.X, W: b.W, Class: b.Class, Title: title, TextY: y + 13}
	}
	if f.InForce == 0 {
		class := "decided"
		if f.Noop {
			class = "noop"
		}
		b := mk(f.Decided, max(f.Until(), f.Decided+1), class)
		b.Label = short
		return []bar{b}
	}
	if f.Action {
		b := mk(f.Decided, f.InForce, "inforce")
		b.Label = short
		return []bar{b}
	}
	in := mk(f.InForce, cmp.Or(f.Healing, end), "inforce o-"+string(overview.ClassOf(f)))
	in.Label = short
	bars := []bar{mk(f.Decided, f.InForce, "decided"), in}
	if f.Healing > 0 {
		bars = append(bars, mk(f.Healing, cmp.Or(f.Healed, end), "healing"))
	}
	return bars
}

// placeLabels puts each label into its bar, or after it. A label without space is dropped; the
// title has it.
func placeLabels(bars []bar) {
	last := -1
	for i := range bars {
		if bars[i].Label != "" {
			if last >= 0 && bars[last].LabelX+width(bars[last].Label) > bars[i].X {
				bars[last].Label = ""
			}
			bars[i].LabelX = bars[i].X + 4
			last = i
		}
		if end := bars[i].LabelX + width(bars[i].Label); bars[i].Label != "" && end > chartWidth-gutterRight {
			bars[i].LabelX = chartWidth - gutterRight - width(bars[i].Label)
		}
	}
}

func width(s string) float64 { return float64(utf8.RuneCountInString(s)) * charWidth }

// leaders draws the changes of leader, with a lane for each group.
func (c *Chart) leaders(a axis, h *history.History, y float64) float64 {
	at := map[string]int{}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind != "leader" {
			continue
		}
		k, ok := at[e.Name]
		if !ok {
			if len(c.LeaderLanes) == maxLeadLane {
				continue
			}
			k = len(c.LeaderLanes)
			at[e.Name] = k
			c.LeaderLanes = append(c.LeaderLanes, lane{Label: "leader " + e.Name, Y: y + 4 + float64(k)*laneHeight})
		}
		who := strings.Join(e.Nodes, " ")
		if who == "" {
			who = "none"
		}
		l := &c.LeaderLanes[k]
		l.Bars = append(l.Bars, bar{X: r1(a.x(e.At)), W: 2, Class: "leader", Label: who, Title: text.Stamp(e.At) + " " +
			e.Name + " led by " + who + " " + e.Detail, TextY: l.Y + 13})
	}
	for i := range c.LeaderLanes {
		placeLabels(c.LeaderLanes[i].Bars)
	}
	if len(c.LeaderLanes) == 0 {
		return y
	}
	return y + 4 + float64(len(c.LeaderLanes))*laneHeight
}

// health draws a strip for each node and endpoint.
func (c *Chart) health(a axis, h *history.History, y float64) float64 {
	by := map[string][]history.Health{}
	var keys []string
	for _, s := range h.Health {
		key := s.Probe + " " + s.Node
		if _, ok := by[key]; !ok {
			keys = append(keys, key)
		}
		by[key] = append(by[key], s)
	}
	if len(keys) == 0 {
		return y - panelGap
	}
	// The claims are about "ready", so it comes first.
	slices.SortFunc(keys, func(x, y string) int {
		if rx, ry := strings.HasPrefix(x, "ready "), strings.HasPrefix(y, "ready "); rx != ry {
			if rx {
				return -1
			}
			return 1
		}
		return strings.Compare(x, y)
	})
	c.StripLabelY = y - 5
	for _, k := range keys {
		c.Strips = append(c.Strips, strip{Label: k, Y: y, Spans: healthSpans(a, by[k])})
		y += stripTall + 4
	}
	return y
}

func healthSpans(a axis, ss []history.Health) []band {
	slices.SortStableFunc(ss, func(x, y history.Health) int { return cmp.Compare(x.At, y.At) })
	var bs []band
	for i := 0; i < len(ss) && len(bs) < maxSpans; {
		class := answer(ss[i].Code)
		j := i
		for j < len(ss) && answer(ss[j].Code) == class && ss[j].Reason == ss[i].Reason {
			j++
		}
		to := ss[j-1].At + ss[j-1].Took
		if j < len(ss) {
			to = ss[j].At
		}
		title := fmt.Sprintf("%s to %s: %s", text.Stamp(ss[i].At), text.Stamp(to), text.Ellipsis(ss[i].Answer(), 200))
		bs = append(bs, span(a, ss[i].At, to, class, title))
		i = j
	}
	return bs
}

func answer(code int) string {
	switch code {
	case 0:
		return "none"
	case 200:
		return "up"
	}
	return "down"
}

// marks draws named moments below the axis. Each label is in the first row with space for it.
func (c *Chart) marks(a axis, h *history.History, y float64) float64 {
	c.MarksY = y
	free := [maxMarkRows]float64{}
	rows := 0
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind == "fault" || e.Kind == "leader" {
			continue
		}
		m := mark{X: r1(a.x(e.At)), Title: strings.TrimSpace(fmt.Sprintf("%s %s %s %s %s", text.Stamp(e.At), e.Kind, e.Name,
			strings.Join(e.Nodes, " "), e.Detail)), Class: e.Kind}
		if e.Kind == "mark" || e.Kind == "converged" {
			label := e.Name
			for r := range free {
				if m.X >= free[r] && m.X+width(label) < chartWidth {
					m.Label, m.Y = label, y+12+float64(r)*14
					free[r] = m.X + width(label) + 8
					rows = max(rows, r+1)
					break
				}
			}
		}
		c.Marks = append(c.Marks, m)
	}
	return y + 8 + float64(rows)*14
}

func r1(v float64) float64 { return math.Round(v*10) / 10 }

// Helpers for the template: places that follow from others.

// X is the place of a time of the record.
func (c Chart) X(ns int64) float64 { return r1(axis{c.Seconds * 1e9}.x(ns)) }

// BandHeight is the height of the shading.
func (c Chart) BandHeight() float64 { return r1(c.Bottom - c.Top) }

// LabelX is the right end of a lane's label.
func (c Chart) LabelX() float64 { return c.Left - 8 }

// TextY is the base line of a lane's label.
func (c Chart) TextY(y float64) float64 { return r1(y + 13) }

// BarY is the top of a lane's bars.
func (c Chart) BarY(y float64) float64 { return r1(y + 3) }

// Mid centres a text on a line.
func (c Chart) Mid(y float64) float64 { return r1(y + 4) }

// StripText is the base line of a strip's label.
func (c Chart) StripText(y float64) float64 { return r1(y + 10) }

// LatTitleY is above the latency panel, and above the row of operations without an answer.
func (c Chart) LatTitleY() float64 {
	if c.Never > 0 {
		return r1(c.Lat.Y - 27)
	}
	return r1(c.Lat.Y - 7)
}

// RateTitleY is above the rate panel.
func (c Chart) RateTitleY() float64 { return r1(c.Rate.Y - 6) }

// MarkEnd is the lower end of a mark's tick.
func (c Chart) MarkEnd(y float64) float64 { return max(c.Bottom+5, y) }

// After is behind a tick.
func (c Chart) After(x float64) float64 { return r1(x + 3) }
