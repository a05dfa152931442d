package app

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// This file finds out which of a service's publishes are made on behalf of other services in its
// Compose project, such as an API that publishes for each HTTP request from a frontend. When such a
// publish fails, the service may pass the error to its caller instead of retrying. The harness
// cannot see that exchange, so the checkers need to know which publishes these are.
//
// After the faults, the possible callers of each instance (replica of a service) are paused. A subject family,
// which is a subject with its IDs replaced as in "orders.*.paid", is recorded as [history.AppCalled] if its
// publishes stop during the pause and resume after it. With an x for each publish:
//
//	                before      callers paused   after
//	orders.*.paid   x x x x x   x                x x x   made on behalf of a caller
//	heartbeat       x x x x x   x x x x x x x    x x x   not recorded: it continues
//	import.*        x x x x x                            not recorded: it may have ended by itself

// maxSteadyGap is the longest gap between publishes at which a subject family is still regular
// enough to test.
const maxSteadyGap = 10 * time.Second

// findCallerDrivenPublishes runs the test for every instance. The drivers, the harness's load generators, must have
// stopped, because their requests may pass through a paused caller.
func (g *Runner) findCallerDrivenPublishes(ctx context.Context) error {
	rec := g.env.Recorder
	for _, in := range g.instances {
		// Never pause a NATS client: the checkers would blame it for the silence.
		callers := g.instancesWhere(func(c *instance) bool {
			mayCall := slices.Contains(g.Compose.Callers[in.spec.Service], c.spec.Service)
			return mayCall && c.currentProcess() != nil && c.tap.Activity().Logins == 0
		})
		// Test only the families that were published to steadily during the fault-free time (ReactionTimeout) that just
		// passed.
		gaps := in.publishGapsSince(rec.Now() - int64(ReactionTimeout))
		maps.DeleteFunc(gaps, func(_ string, gap time.Duration) bool { return gap > maxSteadyGap })
		if len(callers) > 0 && len(gaps) > 0 {
			// Observe for three times the longest normal gap, so that an ordinary gap is not mistaken for a stop.
			longest := slices.Max(slices.Collect(maps.Values(gaps)))
			in.observeWithCallersPaused(ctx, callers, slices.Sorted(maps.Keys(gaps)), max(baselineDuration, 3*longest))
		}
	}
	return ctx.Err()
}

// observeWithCallersPaused pauses the callers, observes the instance for d, and records the subject
// families that stopped during the pause and resumed after it.
func (in *instance) observeWithCallersPaused(ctx context.Context, callers []*instance, families []string,
	d time.Duration) {
	var names []string
	var resumes []func()
	for _, c := range callers {
		if p := c.currentProcess(); p != nil {
			names = append(names, c.name)
			resumes = append(resumes, c.pause(p))
		}
	}
	await.Sleep(ctx, d/4) // let requests in flight finish
	since := in.out.rec.Now()
	await.Sleep(ctx, d)
	gapsDuringPause := in.publishGapsSince(since)
	for _, resume := range resumes {
		resume()
	}
	ctx, cancel := context.WithTimeout(ctx, max(d, baselineDuration))
	defer cancel()
	for _, family := range families {
		stopped := gapsDuringPause[family] == 0 // a family without publishes has no entry
		resumed := func() bool { return in.publishGapsSince(since)[family] > 0 }
		if stopped && await.Until(ctx, pollInterval, resumed) {
			in.out.rec.Traffic(history.Traffic{Kind: history.AppCalled, Instance: in.name, Subject: family,
				Text: strings.Join(names, " or ")})
		}
	}
}

// publishGapsSince returns, for each subject family that the instance has published to since the given time (in
// nanoseconds on the history's clock), the longest interval without a publish up to now. It counts only publishes
// that a stream has acked and that do not stem from a driver's request.
func (in *instance) publishGapsSince(since int64) map[string]time.Duration {
	gaps, last := map[string]time.Duration{}, map[string]int64{}
	extendGap := func(family string, at int64) {
		gaps[family] = max(gaps[family], time.Duration(at-max(since, last[family])))
		last[family] = max(last[family], at)
	}
	for _, x := range snapshot(in.out.rec).Traffic {
		if x.Kind != history.AppPublish || x.Instance != in.name || x.At <= since {
			continue
		}
		ackedByStream, stemsFromDriver := x.Seq > 0, len(x.Values) > 0
		if ackedByStream && !stemsFromDriver {
			extendGap(x.Family(), x.At)
		}
	}
	for family := range gaps {
		extendGap(family, in.out.rec.Now())
	}
	return gaps
}
