package app

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/await"
)

// findFeeders tells instances that need no NATS from those that do not find it. The former give the others
// their work, over HTTP or through an outbox.
func (g *Guest) findFeeders(ctx context.Context) {
	for _, in := range g.some((*instance).absent) {
		p := in.running()
		if p == nil || in.watch.last.Ended != "" || g.sent() == 0 {
			continue
		}
		feeds := g.answersDriver(in)
		if !feeds {
			feeds = g.freezeAndCompare(ctx, in, p)
		}
		if feeds {
			in.aside = true
			notExamined(g.env.Recorder, in.name+" as a client of NATS: it dials no node, and answers a driver or gives "+
				"the others their work.")
		}
	}
}

func (g *Guest) sent() (n int) {
	for _, in := range g.instances {
		n += in.line.Activity().Sent
	}
	return n
}

// answersDriver reports whether the service of an instance has accepted a request that was sent to it.
func (g *Guest) answersDriver(in *instance) bool {
	return in.spec.Service != "" && slices.ContainsFunc(g.drivers.requests, func(d *drive.Driver) bool {
		if !g.confines(d.Spec) || d.Accepted() == 0 {
			return false
		}
		addr, _ := g.inCopy(d.Address()) // the file was checked
		service, _, _ := net.SplitHostPort(addr)
		return service == in.spec.Service
	})
}

// freezeAndCompare freezes an instance for a moment. It reports whether the traffic of the others, or the success of
// a driver, fell meanwhile.
func (g *Guest) freezeAndCompare(ctx context.Context, in *instance, p process) bool {
	counters := []func() int{g.sent}
	for _, d := range g.drivers.requests {
		counters = append(counters, d.Accepted)
	}
	before, resume := growth(ctx, counters), in.pause(p)
	frozen := growth(ctx, counters)
	resume()
	for i := range counters {
		fell := func(usual []int) bool { return 3*frozen[i]+2 < 2*usual[i] }
		if fell(before) && fell(growth(ctx, counters)) {
			return true
		}
	}
	return false
}

// growth is that of each counter in [usualFor], after the work in flight.
func growth(ctx context.Context, counters []func() int) (by []int) {
	await.Sleep(ctx, time.Second)
	for _, count := range counters {
		by = append(by, -count())
	}
	await.Sleep(ctx, usualFor)
	for i, count := range counters {
		by[i] += count()
	}
	return by
}
