package chart

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// dot is one operation of the latency panel.
type dot struct {
	at, took int64
	never    bool // there was no answer
}

// latency draws an expected refusal like an ack: the cluster served that operation.
func (c *Chart) latency(a axis, h *history.History, expected []bool, y float64) float64 {
	var kinds [3][]dot // by outcome
	var refused []dot
	for i := range h.Ops {
		op := &h.Ops[i]
		d := dot{at: op.Invoke, took: op.Complete - op.Invoke}
		if op.Complete == 0 {
			d.never, d.took = true, 0
		}
		if expected[i] {
			refused = append(refused, d)
		} else if int(op.Outcome) < len(kinds) {
			kinds[op.Outcome] = append(kinds[op.Outcome], d)
		}
	}
	if len(h.Ops) == 0 {
		c.Lat = panel{Title: "No operations were recorded.", Y: y, H: 8}
		return y + 8
	}
	ok, failed, unknown := kinds[history.OK], kinds[history.Failed], kinds[history.Unknown]
	c.NOK, c.NFailed, c.NUnknown = len(ok), len(failed), len(unknown)
	all := [3][]dot{append(ok, refused...), failed, unknown}
	c.sample(&all)
	lo, hi := decades(all)
	c.LatLow, c.LatHigh = lo, hi
	c.Lat = panel{Title: "Operation latency by start time (log scale)", Y: y, H: latencyTall,
		Lines: decadeLines(lo, hi, y, latencyTall)}
	place := func(d dot) (float64, float64) {
		if d.never {
			c.Never = y - 14
			return a.x(d.at), c.Never
		}
		f := (math.Log10(ms(d.took)) - lo) / (hi - lo)
		return a.x(d.at), y + latencyTall*(1-f)
	}
	c.OK = dots(all[0], place, "M%.1f %.1fh0")
	c.Failed = dots(all[1], place, "M%.1f %.1fm-3-3l6 6m0-6l-6 6")
	c.Unknown = dots(all[2], place, "M%.1f %.1fm0-4l4 7h-8z")
	return y + latencyTall
}

// sample thins out the dots of a large record, and describes how.
func (c *Chart) sample(all *[3][]dot) {
	total := len(all[0]) + len(all[1]) + len(all[2])
	bad := len(all[1]) + len(all[2])
	thinned := []string{}
	if bad > maxBadDots {
		for i := 1; i <= 2; i++ {
			all[i] = thin(all[i], maxBadDots*len(all[i])/bad)
		}
		thinned = append(thinned, "failed and unknown")
	}
	if room := MaxDots - len(all[1]) - len(all[2]); len(all[0]) > room {
		all[0] = thin(all[0], room)
		thinned = append(thinned, "acked")
	}
	drawn := len(all[0]) + len(all[1]) + len(all[2])
	if len(thinned) == 0 {
		c.Sampling = fmt.Sprintf("All %s operations are shown.", text.Thousands(total))
		return
	}
	c.Sampling = fmt.Sprintf("%s of %s operations are shown. The %s operations are sampled: each short interval shows "+
		"its fastest and slowest operation, and an even sample of the rest.",
		text.Thousands(drawn), text.Thousands(total), strings.Join(thinned, " and the "))
	if bad <= maxBadDots {
		c.Sampling += " Every failed or unknown operation is shown."
	}
}

// thin keeps at most n dots: the fastest and the slowest of each slice of time, then an even
// choice.
func thin(ds []dot, n int) []dot {
	if len(ds) <= n || n <= 0 {
		return ds[:min(len(ds), max(n, 0))]
	}
	ds = slices.Clone(ds)
	slices.SortStableFunc(ds, func(x, y dot) int { return cmp.Compare(x.at, y.at) })
	slots := max(1, n/perSlice)
	first, last := ds[0].at, ds[len(ds)-1].at
	var kept []dot
	for i := 0; i < len(ds); {
		s := slot(ds[i].at, first, last, slots)
		j := i
		for j < len(ds) && slot(ds[j].at, first, last, slots) == s {
			j++
		}
		kept = append(kept, choose(ds[i:j])...)
		i = j
	}
	return kept
}

func slot(at, first, last int64, slots int) int {
	return min(slots-1, int(float64(at-first)/float64(last-first+1)*float64(slots)))
}

func choose(ds []dot) []dot {
	if len(ds) <= perSlice {
		return ds
	}
	lo, hi := 0, 0
	for i := range ds {
		if ds[i].took < ds[lo].took {
			lo = i
		}
		if ds[i].took > ds[hi].took {
			hi = i
		}
	}
	out := []dot{ds[lo], ds[hi]}
	for k := range perSlice - 2 {
		out = append(out, ds[(k+1)*len(ds)/(perSlice-1)])
	}
	return out
}

// decades are the powers of ten of milliseconds around the drawn latencies.
func decades(all [3][]dot) (lo, hi float64) {
	lo, hi = math.Inf(1), math.Inf(-1)
	for _, ds := range all {
		for _, d := range ds {
			if !d.never {
				lo, hi = min(lo, math.Log10(ms(d.took))), max(hi, math.Log10(ms(d.took)))
			}
		}
	}
	if lo > hi {
		return 0, 1
	}
	lo, hi = math.Floor(lo), math.Ceil(hi)
	return lo, max(hi, lo+1)
}

// ms is a latency for the log scale, at least a microsecond.
func ms(ns int64) float64 { return max(0.001, float64(ns)/1e6) }

func decadeLines(lo, hi, y, h float64) []tickY {
	var ls []tickY
	for e := lo; e <= hi; e++ {
		ls = append(ls, tickY{r1(y + h*(1-(e-lo)/(hi-lo))), decadeLabel(e)})
	}
	return ls
}

// decadeLabel is 10^e ms: "100 ms" or "1 s".
func decadeLabel(e float64) string {
	if e >= 3 {
		return text.Number(math.Pow(10, e-3)) + " s"
	}
	return fmt.Sprintf("%.3g ms", math.Pow(10, e))
}

func dots(ds []dot, place func(dot) (float64, float64), format string) string {
	var b strings.Builder
	for _, d := range ds {
		x, y := place(d)
		fmt.Fprintf(&b, format, x, y)
	}
	return b.String()
}

// rates draws acked operations and failures per second, or per longer bin in a long run.
func (c *Chart) rates(a axis, h *history.History, expected []bool, y float64) float64 {
	if len(h.Ops) == 0 {
		return y - panelGap
	}
	bin := math.Ceil(a.end / 1e9 / maxRateBins)
	n := int(a.end/1e9/bin) + 1
	ok, bad := make([]float64, n), make([]float64, n)
	for i := range h.Ops {
		op := &h.Ops[i]
		at := op.Complete
		if at == 0 {
			at = op.Invoke
		}
		k := min(n-1, max(0, int(float64(at)/1e9/bin)))
		if op.Outcome == history.OK {
			ok[k]++
		} else if !expected[i] {
			bad[k]++
		}
	}
	top := nice(max(slices.Max(ok), slices.Max(bad)) / bin)
	c.RateUnit = "per second"
	if bin > 1 {
		c.RateUnit = fmt.Sprintf("per second, averaged over %s s", text.Number(bin))
	}
	c.Rate = panel{Title: "Operations " + c.RateUnit, Y: y, H: rateTall,
		Lines: []tickY{{y, text.Number(top)}, {y + rateTall/2, text.Number(top / 2)}, {y + rateTall, "0"}}}
	c.RateOK = steps(a, ok, bin, top, y, true)
	c.RateBad = steps(a, bad, bin, top, y, false)
	return y + rateTall
}

// nice is the next round number.
func nice(v float64) float64 {
	if v <= 0 {
		return 1
	}
	p := math.Pow(10, math.Floor(math.Log10(v)))
	for _, m := range []float64{1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10} {
		if v <= m*p {
			return m * p
		}
	}
	return 10 * p
}

func steps(a axis, vs []float64, bin, top, y float64, area bool) string {
	var b strings.Builder
	height := func(v float64) float64 { return y + rateTall*(1-v/bin/top) }
	if area {
		fmt.Fprintf(&b, "M%.1f %.1f", a.x(0), y+rateTall)
	}
	for i, v := range vs {
		from, to := a.x(int64(float64(i)*bin*1e9)), a.x(int64(float64(i+1)*bin*1e9))
		move := "L"
		if !area && (i == 0 || v == 0 && vs[i-1] == 0 || v > 0 && vs[i-1] == 0) {
			move = "M"
		}
		if !area && v == 0 {
			continue
		}
		fmt.Fprintf(&b, "%s%.1f %.1fH%.1f", move, from, height(v), to)
	}
	if area {
		fmt.Fprintf(&b, "V%.1fZ", y+rateTall)
	}
	return b.String()
}
