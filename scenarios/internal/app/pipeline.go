package app

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// This file makes an outage of the database reach every stage of a pipeline.
//
// Suppose that a worker turns orders into invoices, a biller books the invoices, and both write to the database. During
// an outage the worker fails, so no invoice reaches the biller, and the biller's error handling would go untested. So
// each application is paused just before the outage, until a message is waiting for it. The last stage is paused first,
// while the earlier stages still supply it. The order of the stages is the order of their first deliveries.

// supplyTimeout limits the wait for a message to a paused application.
const supplyTimeout = 2 * time.Second

// A pipelineStage is one consumer of one application.
type pipelineStage struct{ app, stream, consumer string }

// stagesSince returns the stages that have received a message since the given time, in the order of their first such
// delivery. It leaves out the consumers to which the application has never sent an ack.
func (g *Runner) stagesSince(since int64) (stages []pipelineStage) {
	appOf := map[string]string{}
	for _, in := range g.instances {
		appOf[in.name] = in.spec.Name
	}
	acks := map[pipelineStage]bool{}
	for _, x := range snapshot(g.env.Recorder).Traffic {
		s := pipelineStage{app: appOf[x.Instance], stream: x.Stream, consumer: x.Consumer}
		if x.Kind == history.AppAck {
			acks[s] = true
		} else if x.Kind == history.AppDeliver && x.At >= since && !slices.Contains(stages, s) {
			stages = append(stages, s)
		}
	}
	return slices.DeleteFunc(stages, func(s pipelineStage) bool { return !acks[s] })
}

// pauseWithWork pauses the applications that consume messages, each until a message is waiting for it. resume may be
// called more than once.
func (g *Runner) pauseWithWork(ctx context.Context) (resume func()) {
	var paused []string
	var resumes []func()
	for _, s := range slices.Backward(g.stagesSince(0)) {
		if slices.Contains(paused, s.app) {
			continue
		}
		paused = append(paused, s.app)
		instances := g.instancesWhere(func(in *instance) bool { return in.spec.Name == s.app })
		for _, in := range instances {
			if p := in.currentProcess(); p != nil {
				resumes = append(resumes, in.pause(p))
			}
		}
		received := func() (n int) {
			for _, in := range instances {
				n += in.tap.Activity().Received
			}
			return n
		}
		before := received()
		waiting, cancel := context.WithTimeout(ctx, supplyTimeout)
		await.Until(waiting, pollInterval, func() bool { return received() > before })
		cancel()
	}
	return sync.OnceFunc(func() {
		for _, resume := range resumes {
			resume()
		}
	})
}

// noteIdleStages lists as not checked the applications that received no message from a stream since the outage of a
// dependency began. It compares streams, because the name of an ephemeral consumer changes with each process.
func (g *Runner) noteIdleStages(dependency string, since int64) {
	noted := g.stagesSince(since)
	for _, s := range g.stagesSince(0) {
		isSame := func(other pipelineStage) bool { return other.app == s.app && other.stream == s.stream }
		if !slices.ContainsFunc(noted, isSame) {
			noted = append(noted, s)
			notExamined(g.env.Recorder, fmt.Sprintf("How %s handles a message from %s during an outage of %s: it "+
				"received none then.", s.app, s.stream, dependency))
		}
	}
}
