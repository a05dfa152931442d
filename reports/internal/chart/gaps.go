package chart

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/reports/text"
)

// Layout of the gap chart.
const (
	gapRow     = 26.0
	gapLeft    = 190.0
	gapTop     = 8.0
	gapFloorMS = 1.0 // the log scale starts here
)

// GapChart shows the longest time that each client went without success, by class.
type GapChart struct {
	Claim         string
	Width, Height float64
	Left, Right   float64
	Rows          []gapRowData
	Ticks         []tick
	AxisY         float64
}

type gapRowData struct {
	Label          string
	Y              float64
	Dots           []gapDot
	Median, Longer float64 // x of the median; y of the text
	Text           string
}

type gapDot struct {
	X     float64
	Title string
}

// gapOf is one client's longest gap in ns.
type gapOf struct {
	client string
	ns     int64
}

// Gaps draws the gaps that a claim about them is about. ok is false if there are none.
func Gaps(claim string, p check.ClientGaps, h *history.History) (c GapChart, ok bool) {
	w, err := p.Window.Span(h)
	if err != nil {
		return c, false
	}
	var gaps []gapOf
	for _, a := range p.Activity(h, w) {
		gaps = append(gaps, gapOf{a.Client, a.Gap.To - a.Gap.From})
	}
	if len(gaps) == 0 {
		return c, false
	}
	return layoutGaps(claim, gaps, p.Classes), true
}

func classOf(client string, classes map[string][]string, names []string) string {
	for _, n := range names {
		if slices.ContainsFunc(classes[n], func(p string) bool { return strings.HasPrefix(client, p) }) {
			return n
		}
	}
	return "clients"
}

func layoutGaps(claim string, gs []gapOf, classes map[string][]string) GapChart {
	names := slices.Sorted(maps.Keys(classes))
	c := GapChart{Claim: claim, Width: chartWidth, Left: gapLeft, Right: chartWidth - 250}
	top := gapFloorMS * 10
	by := map[string][]gapOf{}
	for _, g := range gs {
		n := classOf(g.client, classes, names)
		by[n] = append(by[n], g)
		top = max(top, ms(g.ns))
	}
	hi := math.Ceil(math.Log10(top))
	x := func(v float64) float64 { return r1(c.Left + (c.Right-c.Left)*math.Log10(max(v, gapFloorMS))/hi) }
	for _, n := range append(names, "clients") {
		if len(by[n]) > 0 {
			c.Rows = append(c.Rows, gapLine(n, by[n], gapTop+float64(len(c.Rows))*gapRow, x))
		}
	}
	c.AxisY = gapTop + float64(len(c.Rows))*gapRow + 4
	c.Height = c.AxisY + 20
	for e := 0.0; e <= hi; e++ {
		c.Ticks = append(c.Ticks, tick{x(math.Pow(10, e)), decadeLabel(e)})
	}
	return c
}

func gapLine(name string, gs []gapOf, y float64, x func(float64) float64) gapRowData {
	r := gapRowData{Label: name, Y: y + gapRow/2, Longer: y + gapRow/2 + 4}
	var vs []float64
	for _, g := range gs {
		vs = append(vs, float64(g.ns))
		r.Dots = append(r.Dots, gapDot{x(ms(g.ns)), fmt.Sprintf("%s: %s", g.client, text.Duration(g.ns))})
	}
	median := int64(stats.SpreadOf(vs).Median)
	r.Median = x(ms(median))
	r.Text = fmt.Sprintf("n %d, median %s, max %s", len(vs), text.Duration(median), text.Duration(int64(slices.Max(vs))))
	return r
}

// LabelX is the right end of a class's label.
func (g GapChart) LabelX() float64 { return g.Left - 12 }

// TextX is the left end of a class's numbers.
func (g GapChart) TextX() float64 { return g.Right + 10 }

// TickY is the base line of the axis.
func (g GapChart) TickY() float64 { return g.AxisY + 13 }

// MedFrom and MedTo are the ends of the median's bar.
func (r gapRowData) MedFrom() float64 { return r.Y - 11 }

// MedTo is the lower end.
func (r gapRowData) MedTo() float64 { return r.Y + 11 }
