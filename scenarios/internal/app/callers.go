package app

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/await"
)

// This file finds the publishes that a service makes for other services of its project. The test does not see
// whether it tells those callers of a failure.

// steadyGap is the longest pause between publishes whose end would show.
const steadyGap = 10 * time.Second

// findCalled must follow the end of the drivers, whose requests may pass through a caller.
func (g *Guest) findCalled(ctx context.Context) error {
	rec := g.env.Recorder
	for _, in := range g.instances {
		callers := g.some(func(c *instance) bool { // a frozen client of NATS would be blamed for its pause
			return slices.Contains(g.Compose.Callers[in.spec.Service], c.spec.Service) && c.running() != nil &&
				c.line.Activity().Logins == 0
		})
		gaps := in.gapsSince(rec.Now() - int64(Patience))
		maps.DeleteFunc(gaps, func(_ string, gap time.Duration) bool { return gap > steadyGap })
		if len(callers) > 0 && len(gaps) > 0 {
			longest := slices.Max(slices.Collect(maps.Values(gaps)))
			in.watchWithout(ctx, callers, slices.Sorted(maps.Keys(gaps)), max(usualFor, 3*longest))
		}
	}
	return ctx.Err()
}

// watchWithout freezes the callers for a time, and records the families that pause with them.
func (in *instance) watchWithout(ctx context.Context, callers []*instance, families []string, d time.Duration) {
	var names []string
	var resumes []func()
	for _, c := range callers {
		if p := c.running(); p != nil {
			names, resumes = append(names, c.name), append(resumes, c.pause(p))
		}
	}
	await.Sleep(ctx, d/4) // for the requests in flight
	since := in.out.rec.Now()
	await.Sleep(ctx, d)
	wentOn := in.gapsSince(since)
	for _, resume := range resumes {
		resume()
	}
	ctx, cancel := context.WithTimeout(ctx, max(d, usualFor))
	defer cancel()
	for _, family := range families {
		if wentOn[family] == 0 && await.Until(ctx, watchEvery, func() bool { return in.gapsSince(since)[family] > 0 }) {
			in.out.rec.Traffic(history.Traffic{Kind: history.AppCalled, Instance: in.name, Subject: family,
				Text: strings.Join(names, " or ")})
		}
	}
}

// gapsSince returns the longest time without a publish, for each family that had one. Those with the value of a
// driver do not count.
func (in *instance) gapsSince(since int64) map[string]time.Duration {
	gaps, last := map[string]time.Duration{}, map[string]int64{}
	reach := func(family string, at int64) {
		gaps[family] = max(gaps[family], time.Duration(at-max(since, last[family])))
		last[family] = max(last[family], at)
	}
	for _, x := range snapshot(in.out.rec).Traffic {
		if x.Kind == history.AppPublish && x.Instance == in.name && x.At > since && x.Seq > 0 && len(x.Values) == 0 {
			reach(x.Family(), x.At)
		}
	}
	for family := range gaps {
		reach(family, in.out.rec.Now())
	}
	return gaps
}
