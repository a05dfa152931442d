package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// CanaryPrefix begins the names of canaries.
const CanaryPrefix = "canary-"

const (
	canaryCount = 2
	canaryPause = 60 * time.Millisecond // between two changes of a canary
	probePause  = 5 * time.Millisecond  // between two attempts of a probe
	probeFor    = 3 * time.Second       // after the confirmation
)

// Canaries are users who each try one thing at every node without a pause, while their permission
// for it changes. They measure how soon a change takes effect.
type Canaries struct {
	env       *workload.Env
	witnesses []*witness
	canaries  []*canary

	workload.Group
}

// canary is a user with an administrator of its own. Each time it was deleted, another user gets its
// name.
type canary struct {
	user    *user
	admin   *admin
	changes int     // so far
	deleted []*user // that it was before
}

var _ workload.Workload = (*Canaries)(nil)

// Roles, and a room, that change what a canary may do.
const (
	canaryLoud  = "canary-loud"
	canaryQuiet = "canary-quiet"
	canaryRoom  = "canary-room"
)

// Name implements Workload.
func (w *Canaries) Name() string { return "users whose permissions change" }

// Setup implements Workload.
func (w *Canaries) Setup(ctx context.Context, e *workload.Env) error {
	w.env = e
	ctx, cancel := context.WithTimeout(ctx, setupFor)
	defer cancel()
	for _, n := range e.Cluster.Nodes() {
		w.witnesses = append(w.witnesses, newWitness(ctx, e, n))
	}
	for i := range canaryCount {
		a, err := newAdmin(ctx, e, "canary-admin", i)
		if err != nil {
			return err
		}
		u, err := newUser(fmt.Sprintf("%s%d", CanaryPrefix, i))
		if err != nil {
			return err
		}
		w.canaries = append(w.canaries, &canary{user: u, admin: a})
	}
	if err := w.makeRules(ctx, w.canaries[0].admin); err != nil {
		return err
	}
	for _, c := range w.canaries {
		if _, err := c.admin.add(ctx, c.user, canaryQuiet); err != nil {
			return err
		}
	}
	return nil
}

func (w *Canaries) makeRules(ctx context.Context, a *admin) error {
	for name, r := range map[string]check.RoleRecord{
		canaryLoud:  {Publish: []string{"acl.free.>"}},
		canaryQuiet: {Subscribe: []string{"acl.free.>"}},
	} {
		if err := a.role(ctx, name, r); err != nil {
			return err
		}
	}
	owner, err := newUser("canary-owner")
	if err != nil {
		return err
	}
	if _, err := a.add(ctx, owner, canaryQuiet); err != nil {
		return err
	}
	return a.room(ctx, canaryRoom, owner.name, check.RoomRecord{Subjects: []string{"acl.canary.>"}})
}

// canaryChange is one change of a canary, and the attempt that shows it.
type canaryChange struct {
	shows  string          // the attempt
	wanted history.Outcome // its answer afterwards
	change func(ctx context.Context) (history.Op, error)
	last   bool // it deletes the user
}

// Run implements Workload.
func (w *Canaries) Run(ctx context.Context, _ *workload.Env) error {
	errs := make([]error, len(w.canaries))
	var wg sync.WaitGroup
	for i, c := range w.canaries {
		wg.Go(func() { errs[i] = w.run(ctx, c) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// run changes a canary again and again, and measures the effect at every node.
func (w *Canaries) run(ctx context.Context, c *canary) error {
	for ; await.Sleep(ctx, w.env.Pause(canaryPause)); c.changes++ {
		s := w.nextChange(c)
		if err := w.watch(ctx, c, s); err != nil {
			return cmp.Or(ctx.Err(), err) // after a pause the next Run makes the same change
		}
		for ctx.Err() == nil && !c.user.repeatUnconfirmed(ctx) && await.Sleep(ctx, changeRetry) {
			continue // the next sample would be blurred by this one
		}
		if s.last {
			if ctx.Err() == nil { // else the login in Drain could be the first one, and the change would look slow
				c.deleted = append(c.deleted, c.user)
			}
			next, err := newUser(c.user.name)
			if err != nil {
				return err
			}
			c.user = next
		}
	}
	return nil
}

// nextChange goes through the kinds of changes in turn.
func (w *Canaries) nextChange(c *canary) canaryChange {
	u, a := c.user, c.admin
	s := canaryChange{shows: check.ActPublish + " acl.free.x", wanted: history.OK}
	const inRoom = check.ActPublish + " acl.canary.x"
	switch c.changes % 8 {
	case 0:
		s.change = func(ctx context.Context) (history.Op, error) { return a.setRole(ctx, u, canaryLoud) }
	case 1:
		s.wanted = history.Failed
		s.change = func(ctx context.Context) (history.Op, error) { return a.setRole(ctx, u, canaryQuiet) }
	case 2:
		s.shows, s.wanted = check.ActLogin, history.Failed
		s.change = func(ctx context.Context) (history.Op, error) { return a.disable(ctx, u) }
	case 3:
		s.shows = check.ActLogin
		s.change = func(ctx context.Context) (history.Op, error) { return a.enable(ctx, u) }
	case 4:
		s.shows = inRoom
		s.change = func(ctx context.Context) (history.Op, error) { return a.member(ctx, u, canaryRoom, "member") }
	case 5:
		s.shows, s.wanted = inRoom, history.Failed
		s.change = func(ctx context.Context) (history.Op, error) { return a.member(ctx, u, canaryRoom, "") }
	case 6:
		s.shows, s.wanted, s.last = check.ActLogin, history.Failed, true
		s.change = func(ctx context.Context) (history.Op, error) { return a.delete(ctx, u) }
	default: // another user of the same name
		s.shows = check.ActLogin
		s.change = func(ctx context.Context) (history.Op, error) { return a.add(ctx, u, canaryQuiet) }
	}
	return s
}

// watch makes a change while the canary tries it at every node, until each node that confirmed it
// shows it.
func (w *Canaries) watch(ctx context.Context, c *canary, s canaryChange) error {
	probing, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	errs := make([]error, len(w.witnesses))
	for i, v := range w.witnesses {
		a, err := newSession(w.env, c.user.name, c.user.pair, v)
		if err != nil {
			return err
		}
		wg.Go(func() {
			defer a.close()
			errs[i] = w.probe(probing, a, s)
		})
	}
	_, err := s.change(ctx)
	if err != nil {
		stop()
		return err
	}
	t := time.AfterFunc(probeFor, stop)
	wg.Wait()
	t.Stop()
	return errors.Join(errs...)
}

// probe repeats an attempt until its answer is the one that the change brings.
func (w *Canaries) probe(ctx context.Context, a *session, s canaryChange) error {
	for ctx.Err() == nil {
		if a.witness.up() {
			if out, did := a.try(ctx, s.shows); did && out == s.wanted {
				return nil
			}
		}
		await.Sleep(ctx, w.env.Pause(probePause))
	}
	return nil
}

// Drain implements Workload: users who were deleted try to log in.
func (w *Canaries) Drain(ctx context.Context, e *workload.Env) error {
	for _, c := range w.canaries {
		for _, u := range c.deleted {
			for _, n := range e.Cluster.Nodes() {
				if err := logIn(ctx, e, u.name, u.pair, n); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Close implements Workload.
func (w *Canaries) Close() {
	for _, v := range w.witnesses {
		v.close()
	}
	w.witnesses = nil
	for _, c := range w.canaries {
		c.admin.close()
	}
}
