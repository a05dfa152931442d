package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Limits of Logins.
const (
	coldWithin = 20 * time.Second // for a node that was started to take connections at all
	coldRetry  = 20 * time.Millisecond
	coldLogins = 3 // side by side
)

// LoginPrefix begins the names of the users of Logins.
const LoginPrefix = "acl-cold"

// Logins has users with access, disabled users, replaced keys and unknown ones. They log in when a
// scenario calls At.
type Logins struct {
	Users int // a third of them is disabled at first; 0 means 18

	env     *workload.Env
	admin   *admin
	users   []*user
	old     []*user // keys that were replaced, under their user's name
	unknown *user
	changes int
	workload.Group
}

var _ workload.Workload = (*Logins)(nil)

// Name implements Workload.
func (w *Logins) Name() string { return "users who log in" }

// Setup implements Workload: it adds the users, and waits until every node has confirmed them.
func (w *Logins) Setup(ctx context.Context, e *workload.Env) error {
	w.env = e
	ctx, cancel := context.WithTimeout(ctx, setupFor)
	defer cancel()
	var err error
	if w.admin, err = newAdmin(ctx, e, "cold-admin", 0); err != nil {
		return err
	}
	if w.unknown, err = newUser("unknown-user"); err != nil {
		return err
	}
	for i := range cmp.Or(w.Users, 18) {
		u, err := newUser(fmt.Sprintf("%s-%02d", LoginPrefix, i))
		if err != nil {
			return err
		}
		if _, err := w.admin.add(ctx, u, "member"); err != nil {
			return err
		}
		w.users = append(w.users, u)
	}
	for i, u := range w.users {
		switch i % 6 {
		case 0, 3:
			_, err = w.admin.disable(ctx, u)
		case 1:
			err = w.rotate(ctx, u)
		}
		if err != nil {
			return err
		}
	}
	return w.WaitConfirmed(ctx)
}

// rotate replaces a user's key. The old one keeps trying.
func (w *Logins) rotate(ctx context.Context, u *user) error {
	old, _, err := w.admin.rotate(ctx, u)
	if err == nil {
		w.old = append(w.old, &user{name: u.name, pair: old})
	}
	return err
}

// WaitConfirmed waits until every node has confirmed every change.
func (w *Logins) WaitConfirmed(ctx context.Context) error {
	return waitConfirmed(ctx, w.users)
}

// Change disables a user, enables another one, and replaces a key. It returns at the first
// confirmation: what happens next hits nodes that have only just learned of the changes.
func (w *Logins) Change(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, setupFor)
	defer cancel()
	w.changes++
	on, off := w.pick(false), w.pick(true)
	if on == nil || off == nil {
		return errors.New("there are no users left to change")
	}
	if _, err := w.admin.enable(ctx, off); err != nil {
		return err
	}
	if err := w.rotate(ctx, off); err != nil {
		return err
	}
	_, err := w.admin.disable(ctx, on)
	return err
}

// pick chooses the next user that is disabled, or is not.
func (w *Logins) pick(disabled bool) *user {
	var some []*user
	for _, u := range w.users {
		if u.current().Disabled == disabled {
			some = append(some, u)
		}
	}
	if len(some) == 0 {
		return nil
	}
	return some[w.changes%len(some)]
}

// At tries to log in as every user at these nodes, once they accept connections. A node that does
// not gets no logins, which the claims notice.
func (w *Logins) At(ctx context.Context, ids ...cluster.NodeID) error {
	var g errgroup.Group
	for _, id := range ids {
		g.Go(func() error { return w.loginsAt(ctx, cluster.Find(w.env.Cluster, id)) })
	}
	return g.Wait()
}

func (w *Logins) loginsAt(ctx context.Context, n cluster.Node) error {
	// one that is let in: the very first connection that a node takes is one of the record
	first := w.users[len(w.users)-1]
	reach, cancel := context.WithTimeout(ctx, coldWithin)
	defer cancel()
	for {
		a, err := newSession(w.env, first.name, first.pair, &witness{node: n})
		if err != nil {
			return err
		}
		out := a.login(reach)
		a.close()
		if out != history.Unknown {
			break
		}
		if !await.Sleep(reach, coldRetry) {
			return nil
		}
	}
	var g errgroup.Group
	g.SetLimit(coldLogins)
	for _, u := range slices.Concat([]*user{w.unknown}, w.users, w.old) {
		g.Go(func() error { return logIn(ctx, w.env, u.name, u.pair, n) })
	}
	return g.Wait()
}

// LoginActions are the recorded actions.
func LoginActions() []string { return []string{check.ActLogin, check.ActInbox} }

// Close implements Workload.
func (w *Logins) Close() {
	if w.admin != nil {
		w.admin.close()
	}
}
