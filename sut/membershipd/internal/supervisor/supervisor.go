// Package supervisor runs a node's background tasks. It never restarts a task: the first error stops the node.
//
// Tasks belong to groups that stop together. A task can hang on a failing disk, so stopping a group has a timeout.
// Tasks are named so that the log can say which ones hang, and [Supervisor.AfterTasksEnd] delays cleanup until they
// have ended.
package supervisor

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// stopTimeout is how long Group.StopWithTimeout waits for the group's tasks.
const stopTimeout = 5 * time.Second

// A Supervisor records the first fatal error, and the tasks that did not end when they were stopped.
//
// Any goroutine may call Fail and Failed. All other methods, including the methods of its groups, must be called from
// the goroutine that starts and stops the node.
type Supervisor struct {
	log     *slog.Logger
	failed  chan error
	hanging []task
}

type task struct {
	name string
	done chan struct{}
}

func (t task) ended() bool {
	select {
	case <-t.done:
		return true
	default:
		return false
	}
}

func waitFor(tasks []task) {
	for _, t := range tasks {
		<-t.done
	}
}

// New returns a Supervisor that reports hanging tasks to log.
func New(log *slog.Logger) *Supervisor { return &Supervisor{log: log, failed: make(chan error, 1)} }

// Fail reports an error after which the node must stop. It ignores nil, and never blocks.
func (s *Supervisor) Fail(err error) {
	if err == nil {
		return
	}
	select {
	case s.failed <- err:
	default: // the first error is the cause
	}
}

// Failed returns a channel that delivers the first error passed to Fail. Only one receiver gets it.
func (s *Supervisor) Failed() <-chan error { return s.failed }

// PollFailure receives from Failed without blocking. It returns nil if no error is waiting.
func (s *Supervisor) PollFailure() error {
	select {
	case err := <-s.failed:
		return err
	default:
		return nil
	}
}

// MarkHung records a task that will not end before the process exits. AfterTasksEnd then never calls its function.
func (s *Supervisor) MarkHung(name string) {
	s.hanging = append(s.hanging, task{name, make(chan struct{})})
}

// StoppedCleanly reports whether all stopped groups ended in time, and no task was marked as hung.
func (s *Supervisor) StoppedCleanly() bool { return len(s.hanging) == 0 }

// AfterTasksEnd calls release at once if StoppedCleanly is true. Otherwise it does so in the background, when the last
// hanging task has ended.
func (s *Supervisor) AfterTasksEnd(release func()) {
	if s.StoppedCleanly() {
		release()
		return
	}
	go func(hanging []task) {
		waitFor(hanging)
		release()
	}(s.hanging)
}

// A Group is a set of tasks that stop together.
type Group struct {
	supervisor *Supervisor
	ctx        context.Context
	cancel     context.CancelFunc
	tasks      []task
	waitGroups []*namedWaitGroup
}

// A namedWaitGroup tracks the goroutines of a component that starts them itself.
type namedWaitGroup struct {
	sync.WaitGroup
	name string
}

// NewGroup returns an empty Group, and the context that its tasks get.
func (s *Supervisor) NewGroup(ctx context.Context) (*Group, context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	return &Group{supervisor: s, ctx: ctx, cancel: cancel}, ctx
}

// Go starts a task that cannot fail.
func (g *Group) Go(name string, run func(context.Context)) {
	t := task{name, make(chan struct{})}
	g.tasks = append(g.tasks, t)
	go func() {
		defer close(t.done)
		run(g.ctx)
	}()
}

// GoOrFail starts a task whose error stops the node.
func (g *Group) GoOrFail(name string, run func(context.Context) error) {
	g.Go(name, func(ctx context.Context) { g.supervisor.Fail(run(ctx)) })
}

// WaitGroup returns a WaitGroup for a component that starts its own goroutines. Together they count as one task with
// the given name. The first goroutine must be added before the group is stopped.
func (g *Group) WaitGroup(name string) *sync.WaitGroup {
	p := &namedWaitGroup{name: name}
	g.waitGroups = append(g.waitGroups, p)
	return &p.WaitGroup
}

// StopWithTimeout cancels the tasks and waits for them, but only for a few seconds, because a task may be blocked on a
// hung disk. It logs the names of the tasks that are still running.
func (g *Group) StopWithTimeout() {
	g.beginStop()
	_, _ = await.AtMost(stopTimeout, func() { waitFor(g.tasks) })
	var names []string
	for _, t := range g.tasks {
		if !t.ended() {
			names = append(names, t.name)
			g.supervisor.hanging = append(g.supervisor.hanging, t)
		}
	}
	if len(names) > 0 {
		g.supervisor.log.Warn("some tasks did not end in time: the disk may hang", "tasks", strings.Join(names, ", "))
	}
}

// StopAndWait cancels the tasks, and waits for them without a timeout.
func (g *Group) StopAndWait() {
	g.beginStop()
	waitFor(g.tasks)
}

// beginStop cancels the group's context, and turns each WaitGroup into a task. That cannot happen earlier, because
// Wait returns immediately on a WaitGroup that is still empty.
func (g *Group) beginStop() {
	g.cancel()
	for _, p := range g.waitGroups {
		g.Go(p.name, func(context.Context) { p.Wait() })
	}
}
