package natstest

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
)

// This file crashes code that runs inside the test's process. A goroutine cannot be killed, so a crash has two parts:
// the proxy lets none of the code's traffic pass from the crash point on, and the code is then stopped and started
// again, which discards its memory.

const (
	workInterval = 50 * time.Millisecond
	warmUp       = time.Second            // in which the proxy learns the steps of a service, after its first step
	restartDelay = 500 * time.Millisecond // lets the server notice that the crashed service has gone
	serviceLimit = 30 * time.Second       // for a service to take its first step, to connect, or to return
)

// CrashAtEveryPoint runs a service, and crashes it before and after each kind of step that it takes: a delivery, a
// publish or bucket write, a publish ack and an ack, for each of its consumers and streams. After each crash the
// service starts again, and its unacknowledged messages are redelivered. Call [Cluster.Verify] afterwards, and check
// the service's own results.
//
// run is one life of the service. It must connect to url, keep in its own variables whatever a crash would lose, and
// close its connections and return when ctx is done. The last life continues until the test ends.
//
// work gives the service one more thing to do, such as an order. It is called repeatedly, from the test's goroutine,
// until the last crash. The test fails if the service does not reach one of its crash points again.
func (c *Cluster) CrashAtEveryPoint(run func(ctx context.Context, url string), work func()) {
	c.t.Helper()
	s := c.startService(run)
	ctx, cancel := context.WithCancel(c.t.Context())
	var problems []string
	done := make(chan struct{})
	go func() {
		defer close(done)
		problems = s.crashAtEveryPoint(ctx)
		cancel()
	}()
	func() {
		defer func() { cancel(); <-done }() // also if work ends the test
		for await.Sleep(ctx, workInterval) {
			work()
		}
	}()
	for _, problem := range problems {
		c.t.Error(problem)
	}
}

// A service is the function that a test gave to [Cluster.CrashAtEveryPoint].
type service struct {
	cluster  *Cluster
	instance *tap.Instance
	url      string
	run      func(ctx context.Context, url string)
	crashes  int

	// The current life.
	cancel   context.CancelFunc
	returned chan struct{}
}

func (c *Cluster) startService(run func(ctx context.Context, url string)) *service {
	c.t.Helper()
	instance, url, err := c.addInstance(app.NumberedName("service", len(c.program.instances)-1))
	if err != nil {
		c.t.Fatal(err)
	}
	s := &service{cluster: c, instance: instance, url: url, run: run}
	s.start(c.t.Context())
	c.t.Cleanup(func() { c.check("stop "+instance.Name, s.stop()) })
	return s
}

// start begins a life of the service, which only stop ends.
func (s *service) start(ctx context.Context) {
	s.cluster.env.Recorder.Traffic(history.Traffic{Kind: history.AppStart, Instance: s.instance.Name})
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	returned := make(chan struct{})
	s.cancel, s.returned = cancel, returned
	go func() {
		defer close(returned)
		s.run(ctx, s.url)
	}()
}

func (s *service) stop() error {
	s.cancel()
	select {
	case <-s.returned:
		return nil
	case <-time.After(serviceLimit):
		return fmt.Errorf("its function has not returned %v after its context was done", serviceLimit)
	}
}

// crashAtEveryPoint returns the problems that fail the test.
func (s *service) crashAtEveryPoint(ctx context.Context) (problems []string) {
	proxy, name := s.cluster.program.tap, s.instance.Name
	if !s.await(ctx, func() bool { return len(proxy.CrashPoints(s.instance)) > 0 }) {
		return []string{fmt.Sprintf("%s has neither acked a message nor published to a stream within %v: connect it to "+
			"the URL that it is given, and let work give it something to do", name, serviceLimit)}
	}
	await.Sleep(ctx, warmUp)
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	crasher := app.Crasher{App: name, Tap: proxy, Instances: []*tap.Instance{s.instance}, Recorder: s.cluster.env.Recorder,
		Restart: func(ctx context.Context, fault string, hit tap.Hit) {
			if err := s.restart(ctx, fault, hit); err != nil {
				problems = append(problems, fmt.Sprintf("restart %s after %s: %v", name, fault, err))
				giveUp()
			}
		}}
	for _, sentence := range crasher.CrashAtEveryPoint(ctx) {
		problems = append(problems, "never hit: "+sentence)
	}
	return problems
}

// restart ends the life that a crash fault has hit, and waits until the next one has connected.
func (s *service) restart(ctx context.Context, fault string, hit tap.Hit) error {
	s.crashes++
	s.cluster.recordHit(fmt.Sprintf("aim-crash-%d", s.crashes), fault, hit)
	const stopping = "a restart"
	s.instance.Cut(stopping) // closes the sockets, so that the service does not wait for replies while it stops
	if err := s.stop(); err != nil {
		return err
	}
	exit := history.Traffic{Kind: history.AppExit, Instance: s.instance.Name, By: history.ByHarness}
	s.cluster.env.Recorder.Traffic(exit)
	await.Sleep(ctx, restartDelay)
	s.instance.Restore(stopping)
	s.instance.Restore(fault)
	s.start(ctx)
	if !s.await(ctx, func() bool { return s.instance.Activity().Open > 0 }) {
		return fmt.Errorf("it has not connected within %v", serviceLimit)
	}
	return nil
}

func (s *service) await(ctx context.Context, condition func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, serviceLimit)
	defer cancel()
	return await.Until(ctx, receivePoll, condition)
}
