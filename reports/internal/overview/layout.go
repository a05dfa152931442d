package overview

import (
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// This file positions the timeline at the top of a report, so that the template only has to draw it. Each row has a bar
// of spans, such as faults or gaps in service, with labels stacked above it.

// Sizes in pixels.
const (
	barHeight       = 14
	lineHeight      = 15
	rowGap          = 7
	charWidth       = 8.0
	tickWidth       = 56.0 // minimum distance between ticks
	minLabeledWidth = 4.0  // keeps even the shortest labeled span visible
	minPlainWidth   = 1.0
	maxLabelLines   = 3 // lines of labels above a bar
)

// Picture is the laid-out timeline that the template renders. X and W values are percentages of the width, so that
// the picture can stretch while its text keeps its size. Y values are in pixels.
type Picture struct {
	Height, AxisY int
	Ticks         []Text
	Lanes         []Lane
	Shades        []Box // behind all lanes, during faults
	Legend        []Text
}

// Lane is a positioned [Row].
type Lane struct {
	Name   string
	Y      int    // the top of its bar
	Names  []Text // Name, broken into lines
	Boxes  []Box
	Labels []Text
}

// Box is a positioned [Span].
type Box struct {
	Span
	X, W float64
}

// Text is a positioned string. It starts at X, or ends at X if Flipped is set.
type Text struct {
	X       float64
	Y       int
	Text    string
	Class   Class
	Flipped bool
}

var legend = []Text{
	{Class: Kill, Text: "killed"}, {Class: Freeze, Text: "frozen"}, {Class: Fault, Text: "other fault"},
	{Class: Ready, Text: "ready"}, {Class: NotReady, Text: "not ready"}, {Class: Acked, Text: "acked"},
	{Class: Gap, Text: "gap"}, {Class: Pace, Text: "no write waited"}, {Class: Converged, Text: "until converged"},
}

// Layout positions the rows on a time axis that is at least width pixels wide. Row names are limited to nameChars
// columns.
func (o Overview) Layout(width float64, nameChars int) Picture {
	var p Picture
	used, shaded := map[Class]bool{}, map[Span]bool{}
	for _, r := range o.Rows {
		l := Lane{Name: r.Name, Names: nameLines(r.Name, nameChars)}
		for _, s := range r.Spans {
			b := o.box(s, width)
			l.Boxes = append(l.Boxes, b)
			used[s.Class] = true
			isFault := s.Class == Kill || s.Class == Freeze || s.Class == Fault
			if isFault && !shaded[s] { // a fault on several nodes is in several rows
				p.Shades = append(p.Shades, b)
				shaded[s] = true
			}
		}
		// p.AxisY is the bottom of the rows so far. Leave room above the bar for its labels and for a wrapped name.
		l.Y = p.AxisY + max(l.placeLabels(width), len(l.Names)-1)*lineHeight
		p.Lanes = append(p.Lanes, l)
		p.AxisY = l.Y + barHeight + rowGap
	}
	p.Ticks = o.ticks(width)
	p.placeLegend(used, width)
	return p
}

// nameLines fits a row name into chars columns. It breaks a long name before its last word, and truncates lines
// that are still too long.
func nameLines(name string, chars int) []Text {
	i := strings.LastIndexByte(name, ' ')
	if i < 0 || text.Width(name) <= chars {
		return []Text{{Text: text.Ellipsis(name, chars)}}
	}
	return []Text{{Y: 2 - lineHeight, Text: text.Ellipsis(name[:i], chars)}, {Text: text.Ellipsis(name[i+1:], chars)}}
}

// box positions a span, widening it if necessary so that it stays visible.
func (o Overview) box(s Span, width float64) Box {
	minWidth := minPlainWidth
	if s.Label != "" {
		minWidth = minLabeledWidth
	}
	from, to := float64(max(s.From, 0)), float64(min(s.To, o.End))
	return Box{s, percent(from, float64(o.End)), max(percent(to-from, float64(o.End)), percent(minWidth, width))}
}

// percent returns part as a percentage of whole, rounded to two decimals.
func percent(part, whole float64) float64 { return math.Round(part/whole*1e4) / 100 }

// placeLabels puts each label on the lowest line above the bar that has room, starting with the longest spans. A
// label that fits on no line is dropped. placeLabels returns the number of lines used.
func (l *Lane) placeLabels(width float64) (lines int) {
	var taken [maxLabelLines][]Box
	byLength := func(a, b Box) int { return longestFirst(a.Span, b.Span) }
	for _, b := range slices.SortedStableFunc(slices.Values(l.Boxes), byLength) {
		if b.Label == "" {
			continue
		}
		t := Text{X: b.X, Text: b.Label, Class: b.Class}
		// From here on, the copy b is the label's extent, with one character of space after it.
		b.W = percent(float64(text.Width(b.Label)+1)*charWidth, width)
		if b.X+b.W > 100 { // the label would run off the right edge
			t.Flipped = true
			b.X -= b.W
		}
		for i := range taken {
			if !slices.ContainsFunc(taken[i], func(o Box) bool { return o.X < b.X+b.W && b.X < o.X+o.W }) {
				t.Y = -(i+1)*lineHeight + 2
				lines = max(lines, i+1)
				taken[i] = append(taken[i], b)
				l.Labels = append(l.Labels, t)
				break
			}
		}
	}
	return lines
}

// ticks returns the axis labels, at the smallest step of 1, 2, 5, 10, 20, ... seconds that leaves room for them.
func (o Overview) ticks(width float64) (ticks []Text) {
	seconds, step := float64(o.End)/1e9, 1.0
	for i := 0; seconds/step > width/tickWidth; i++ {
		step *= []float64{2, 2.5, 2}[i%3]
	}
	for at := 0.0; at < seconds; at += step {
		ticks = append(ticks, Text{X: percent(at, seconds), Text: text.Number(at) + " s"})
	}
	return ticks
}

// placeLegend lays out a legend entry below the axis for each class in use, and sets the picture's height.
func (p *Picture) placeLegend(used map[Class]bool, width float64) {
	x, y := 0.0, p.AxisY+lineHeight+rowGap
	for _, t := range legend {
		if !used[t.Class] {
			continue
		}
		w := float64(len(t.Text)+3) * charWidth
		if x+w > width {
			x, y = 0, y+lineHeight+2
		}
		t.X, t.Y = percent(x, width), y
		p.Legend = append(p.Legend, t)
		x += w
	}
	p.Height = y + lineHeight
}
