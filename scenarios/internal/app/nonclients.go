package app

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/base/await"
)

// Before the first fault, every instance (replica) of the user's applications must connect to NATS, or the run is
// aborted: faults would not test a client that has the wrong address. But some instances never need NATS, such as an
// API that writes orders to an outbox table, from which another service publishes them.
//
// This file tells the two apart. An unconnected instance is accepted if it demonstrably supplies work to the others:
// it answers the requests of a driver (one of the harness's load generators), or pausing it slows the application down.

// markNonClients exempts from the connection check each unconnected instance that supplies work to the others.
func (g *Runner) markNonClients(ctx context.Context) {
	for _, in := range g.instancesWhere((*instance).missingConnection) {
		proc := in.currentProcess()
		hasDialed := in.watch.lastSample.LastCloseReason != ""
		// An instance that has dialed a node is a client. If no instance has sent a message, nobody is supplying work.
		if proc == nil || hasDialed || g.totalSent() == 0 {
			continue
		}
		if g.answersDriver(in) || g.pauseSlowsOthers(ctx, in, proc) {
			in.nonClient = true
			notExamined(g.env.Recorder, "How "+in.name+" uses NATS: it did not connect to any node. It only answers a "+
				"driver's requests or gives work to the other programs.")
		}
	}
}

// totalSent returns how many messages all instances have sent, as counted by the proxy in front of the nodes.
func (g *Runner) totalSent() (n int) {
	for _, in := range g.instances {
		n += in.tap.Activity().Sent
	}
	return n
}

// answersDriver reports whether the instance's service has accepted an HTTP request from a driver.
func (g *Runner) answersDriver(in *instance) bool {
	return in.spec.Service != "" && slices.ContainsFunc(g.drivers.requests, func(d *drive.Driver) bool {
		// Other drivers do not send HTTP requests to the test's Compose project, so their address names no service.
		if !g.mustStayInTest(d.Spec) || d.AcceptedCount() == 0 {
			return false
		}
		addr, _ := g.resolveInProject(d.Address()) // validated by Config.Check
		service, _, _ := net.SplitHostPort(addr)
		return service == in.spec.Service
	})
}

// pauseSlowsOthers pauses the instance briefly, and reports whether the rate of sent messages or of
// a driver's accepted requests dropped. The rate must be lower than both before and after the
// pause, so that traffic that ends for another reason does not count.
func (g *Runner) pauseSlowsOthers(ctx context.Context, in *instance, p process) bool {
	counters := []func() int{g.totalSent}
	for _, d := range g.drivers.requests {
		counters = append(counters, d.AcceptedCount)
	}
	before := measureGrowth(ctx, counters)
	resume := in.pause(p)
	paused := measureGrowth(ctx, counters)
	resume()
	for i := range counters {
		if !fellByAThird(before[i], paused[i]) {
			continue
		}
		if after := measureGrowth(ctx, counters); fellByAThird(after[i], paused[i]) {
			return true
		}
	}
	return false
}

// fellByAThird reports whether count is more than a third below normal, with a small margin for low counts.
func fellByAThird(normal, count int) bool { return 3*count+2 < 2*normal }

// measureGrowth waits a second for work in flight, and then returns how much each counter increases
// during [baselineDuration].
func measureGrowth(ctx context.Context, counters []func() int) (deltas []int) {
	await.Sleep(ctx, time.Second)
	for _, count := range counters {
		deltas = append(deltas, -count()) // the final count is added below
	}
	await.Sleep(ctx, baselineDuration)
	for i, count := range counters {
		deltas[i] += count()
	}
	return deltas
}
