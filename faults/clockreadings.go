package faults

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// clockTolerance is for the HTTP request that asks for the time, on a loaded machine.
	clockTolerance = 3 * time.Second
	// clockWatch bounds how long a probe watches a clock; clockPoll is the time between two readings.
	clockWatch = 4 * time.Second
	clockPoll  = 60 * time.Millisecond
)

func near(got, want time.Duration) bool { return (got - want).Abs() <= clockTolerance }

// readings are several readings of one clock.
type readings []observe.Clock

// watch reads the clock until enough returns true, or clockWatch or ctx is over. It fails if there
// is no reading at all.
func (rs *readings) watch(ctx context.Context, n cluster.Node, enough func() bool) error {
	began := time.Now()
	for {
		r, err := observe.ReadClock(ctx, n)
		switch {
		case err == nil:
			*rs = append(*rs, r)
		case len(*rs) == 0 || ctx.Err() == nil:
			return err
		}
		if enough() || time.Since(began) > clockWatch || !await.Sleep(ctx, clockPoll) {
			return nil
		}
	}
}

// enough reports whether the readings can tell the skew from a right clock.
func (rs readings) enough(want agent.ClockSkew, applied bool) bool {
	switch {
	case want.PeriodMS == 0 && want.DriftPPM == 0:
		return true
	case applied:
		return rs.show(want)
	case want.PeriodMS > 0: // a strobing clock would have shown itself within a whole cycle
		return !rs.right() || rs.span() >= 4*time.Duration(want.PeriodMS)*time.Millisecond
	default:
		return true
	}
}

func (rs readings) span() time.Duration { return rs[len(rs)-1].At.Sub(rs[0].At) }

// right reports whether the clock was right in every reading.
func (rs readings) right() bool {
	return !slices.ContainsFunc(rs, func(r observe.Clock) bool { return !near(r.Ahead(), 0) })
}

// show reports whether the readings fit the skew.
func (rs readings) show(want agent.ClockSkew) bool {
	switch {
	case want.PeriodMS > 0:
		behind, right, ahead := rs.strobe(want)
		return behind > 0 && right > 0 && ahead > 0 && behind+right+ahead == len(rs)
	case want.DriftPPM != 0:
		low, high := rs.drift()
		wanted, half := float64(want.DriftPPM), math.Abs(float64(want.DriftPPM))/2
		return low > wanted-half && high < wanted+half
	default:
		return near(rs[len(rs)-1].Ahead(), time.Duration(want.OffsetSeconds)*time.Second)
	}
}

// strobe counts the readings in which the clock was a swing behind, right, and a swing ahead.
func (rs readings) strobe(want agent.ClockSkew) (behind, right, ahead int) {
	swing := time.Duration(want.SwingMS) * time.Millisecond
	for _, r := range rs {
		switch m := r.Ahead(); {
		case near(m, -swing):
			behind++
		case near(m, 0):
			right++
		case near(m, swing):
			ahead++
		}
	}
	return behind, right, ahead
}

// drift returns bounds of how much too fast the clock ran, in millionths.
func (rs readings) drift() (low, high float64) {
	first, last := rs[0], rs[len(rs)-1]
	span := rs.span().Seconds()
	if span <= 0 {
		return math.Inf(-1), math.Inf(1)
	}
	return (last.Min - first.Max).Seconds() / span * 1e6, (last.Max - first.Min).Seconds() / span * 1e6
}

func (rs readings) figures() map[string]float64 {
	last := rs[len(rs)-1].Ahead()
	lowest, highest := last, last
	for _, r := range rs {
		lowest, highest = min(lowest, r.Ahead()), max(highest, r.Ahead())
	}
	return map[string]float64{
		"ahead_seconds": last.Seconds(), "samples": float64(len(rs)), "lowest_seconds": lowest.Seconds(),
		"highest_seconds": highest.Seconds(), "watched_seconds": rs.span().Seconds(),
	}
}

func (rs readings) describe(want agent.ClockSkew) string {
	switch {
	case want.PeriodMS > 0:
		behind, right, ahead := rs.strobe(want)
		return fmt.Sprintf("%d readings within %v: %d times %d ms behind, %d times right, %d times as much ahead",
			len(rs), rs.span().Round(time.Millisecond), behind, want.SwingMS, right, ahead)
	case want.DriftPPM != 0 && len(rs) > 1:
		low, high := rs.drift()
		return fmt.Sprintf("in %d readings within %v its clock ran %.1f to %.1f%% too fast",
			len(rs), rs.span().Round(time.Millisecond), low/1e4, high/1e4)
	default:
		return fmt.Sprintf("its clock is %v ahead of the harness's", rs[len(rs)-1].Ahead().Round(time.Millisecond))
	}
}
