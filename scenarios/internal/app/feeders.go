package app

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/await"
)

// Before the first fault, every instance (replica) of the user's applications is expected to connect to NATS. This
// file finds the instances that have not connected for a good reason, so that they do not abort the run. Drivers are
// the harness's load generators.

// markNonClients marks as non-clients the unconnected instances that do not need NATS. A feeder never
// dials a node, but supplies work to other instances, for example over HTTP or through an outbox
// table. It differs from a misconfigured client in that it serves a driver's requests, or that
// pausing it slows the rest of the application.
func (g *Runner) markNonClients(ctx context.Context) {
	for _, in := range g.instancesWhere((*instance).missingConnection) {
		proc := in.currentProcess()
		triedToConnect := in.watch.lastSample.Ended != "" // Ended says why its last connection attempt ended
		// An instance that is down or has dialed is no feeder. While no instance sends, there is no work to feed.
		if proc == nil || triedToConnect || g.totalSent() == 0 {
			continue
		}
		feeds := g.answersDriver(in)
		if !feeds {
			feeds = g.pauseSlowsOthers(ctx, in, proc)
		}
		if feeds {
			in.nonClient = true
			notExamined(g.env.Recorder, in.name+" as a client of NATS: it dials no node, and answers a driver or gives "+
				"the others their work.")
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
		// Only the address of a confined driver, whose HTTP requests stay inside the test, resolves to a service.
		if !g.isConfined(d.Spec) || d.AcceptedCount() == 0 {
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
	frozen := measureGrowth(ctx, counters)
	resume()
	for i := range counters {
		// A drop of more than a third, with a small margin for low counts.
		fell := func(baseline []int) bool { return 3*frozen[i]+2 < 2*baseline[i] }
		if fell(before) && fell(measureGrowth(ctx, counters)) {
			return true
		}
	}
	return false
}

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
