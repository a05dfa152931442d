package overview

import (
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// Sizes in pixels.
const (
	barHeight  = 14
	lineHeight = 15
	rowGap     = 7
	charWidth  = 8.0
	tickWidth  = 56.0 // at least
	minLabeled = 4.0  // width of a span with a label, so that the shortest gap shows
	minPlain   = 1.0
	maxLines   = 3 // of labels above a bar
)

// Picture is the data of the template. X and W are in percent, so that the picture stretches while
// its text keeps its size. Y is in pixels.
type Picture struct {
	Height, AxisY int
	Ticks         []Text
	Lanes         []Lane
	Shades        []Box // behind all lanes, during faults
	Legend        []Text
}

// Lane is a row in its place.
type Lane struct {
	Name   string
	Y      int    // the top of its bar
	Names  []Text // the lines of Name
	Boxes  []Box
	Labels []Text
}

// Box is a span in its place.
type Box struct {
	Span
	X, W float64
}

// Text begins at X, or ends there if it is Flipped.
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

// Layout places the rows on a time axis of at least width pixels. Their names get nameChars columns.
func (o Overview) Layout(width float64, nameChars int) Picture {
	var p Picture
	used, shaded := map[Class]bool{}, map[Span]bool{}
	for _, r := range o.Rows {
		l := Lane{Name: r.Name, Names: nameLines(r.Name, nameChars)}
		for _, s := range r.Spans {
			b := o.box(s, width)
			l.Boxes, used[s.Class] = append(l.Boxes, b), true
			if (s.Class == Kill || s.Class == Freeze || s.Class == Fault) && !shaded[s] {
				p.Shades, shaded[s] = append(p.Shades, b), true
			}
		}
		l.Y = p.AxisY + max(l.placeLabels(width), len(l.Names)-1)*lineHeight
		p.Lanes, p.AxisY = append(p.Lanes, l), l.Y+barHeight+rowGap
	}
	p.Ticks = o.ticks(width)
	p.placeLegend(used, width)
	return p
}

// nameLines breaks a long name before its last word.
func nameLines(name string, chars int) []Text {
	i := strings.LastIndexByte(name, ' ')
	if i < 0 || text.Width(name) <= chars {
		return []Text{{Text: text.Ellipsis(name, chars)}}
	}
	return []Text{{Y: 2 - lineHeight, Text: text.Ellipsis(name[:i], chars)}, {Text: text.Ellipsis(name[i+1:], chars)}}
}

func (o Overview) box(s Span, width float64) Box {
	least := minPlain
	if s.Label != "" {
		least = minLabeled
	}
	from, to := float64(max(s.From, 0)), float64(min(s.To, o.End))
	return Box{s, percent(from, float64(o.End)), max(percent(to-from, float64(o.End)), percent(least, width))}
}

func percent(part, whole float64) float64 { return math.Round(part/whole*1e4) / 100 }

// placeLabels puts each label on the lowest line with space, those of long spans first. A label
// without space is left out. It returns the number of lines.
func (l *Lane) placeLabels(width float64) (lines int) {
	var taken [maxLines][]Box
	byLength := func(a, b Box) int { return longestFirst(a.Span, b.Span) }
	for _, b := range slices.SortedStableFunc(slices.Values(l.Boxes), byLength) {
		if b.Label == "" {
			continue
		}
		t := Text{X: b.X, Text: b.Label, Class: b.Class}
		b.W = percent(float64(text.Width(b.Label)+1)*charWidth, width)
		if b.X+b.W > 100 {
			t.Flipped, b.X = true, b.X-b.W
		}
		for i := range taken {
			if !slices.ContainsFunc(taken[i], func(o Box) bool { return o.X < b.X+b.W && b.X < o.X+o.W }) {
				t.Y, lines = -(i+1)*lineHeight+2, max(lines, i+1)
				taken[i], l.Labels = append(taken[i], b), append(l.Labels, t)
				break
			}
		}
	}
	return lines
}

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

// placeLegend explains the classes that are used, below the axis.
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
		p.Legend, x = append(p.Legend, t), x+w
	}
	p.Height = y + lineHeight
}
