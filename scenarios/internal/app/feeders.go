package app

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// findFeeders tells instances that need no NATS from those that do not find it. One that gives the others
// their work, over HTTP or through an outbox, takes their traffic with it when it is frozen.
func (g *Guest) findFeeders(ctx context.Context) {
	sent := func() (n int) {
		for _, in := range g.instances {
			n += in.line.Activity().Sent
		}
		return n
	}
	measure := func() int {
		await.Sleep(ctx, time.Second)
		before := sent()
		await.Sleep(ctx, usualFor)
		return sent() - before
	}
	for _, in := range g.some((*instance).absent) {
		p := in.running()
		if p == nil || in.watch.last.Ended != "" || sent() == 0 {
			continue
		}
		before, resume := measure(), in.pause(p)
		frozen := measure()
		resume()
		feeds := func(usual int) bool { return 3*frozen+2 < 2*usual }
		if feeds(before) && feeds(measure()) {
			in.aside = true
			notExamined(g.env.Recorder, in.name+" as a client of NATS: it dials no node, and gives the others their work.")
		}
	}
}
