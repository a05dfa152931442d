// Package supervisor runs the tasks of a node under their names. It restarts none: the first error stops the node.
package supervisor

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// grace is how long the tasks of a group have to end.
const grace = 5 * time.Second

// A Supervisor keeps the first fatal error, and knows what has not ended. Any goroutine may call Fail and Failed.
// The other methods, also those of its groups, belong to the goroutine that starts and stops the node.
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

// Failed delivers the first error of Fail, to one receiver.
func (s *Supervisor) Failed() <-chan error { return s.failed }

// Poll takes the error of Failed without waiting. It returns nil if there is none.
func (s *Supervisor) Poll() error {
	select {
	case err := <-s.failed:
		return err
	default:
		return nil
	}
}

// Abandon notes something that ends only with the process.
func (s *Supervisor) Abandon(name string) {
	s.hanging = append(s.hanging, task{name, make(chan struct{})})
}

// Clean reports whether all stopped groups ended in time, and nothing was abandoned.
func (s *Supervisor) Clean() bool { return len(s.hanging) == 0 }

// Finally calls release at once if the Supervisor is Clean. Otherwise it does so in the background, when the last
// hanging task has ended.
func (s *Supervisor) Finally(release func()) {
	if s.Clean() {
		release()
		return
	}
	go func(hanging []task) {
		waitFor(hanging)
		release()
	}(s.hanging)
}

// A Group is tasks that stop together.
type Group struct {
	supervisor *Supervisor
	ctx        context.Context
	cancel     context.CancelFunc
	tasks      []task
	parts      []*part
}

type part struct {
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

// WaitGroup is for a part that starts its own goroutines. Together they count as one task. Add the first of them
// before the group stops.
func (g *Group) WaitGroup(name string) *sync.WaitGroup {
	p := &part{name: name}
	g.parts = append(g.parts, p)
	return &p.WaitGroup
}

// Stop ends the tasks. It waits only a few seconds, because a task may wait for a disk that hangs. Then it logs the
// names of those that are left.
func (g *Group) Stop() {
	g.end()
	_, _ = await.AtMost(grace, func() { waitFor(g.tasks) })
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

// StopAndWait ends the tasks, and waits for them without a limit.
func (g *Group) StopAndWait() {
	g.end()
	waitFor(g.tasks)
}

func (g *Group) end() {
	g.cancel()
	for _, p := range g.parts {
		g.Go(p.name, func(context.Context) { p.Wait() })
	}
}
