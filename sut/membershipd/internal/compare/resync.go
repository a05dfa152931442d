package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

const (
	// The pause after a replica was replaced grows, so that a cause which persists makes no loop.
	firstHealPause = 5 * time.Second
	healPauseGrows = 3
	maxHealPause   = time.Hour
	copyPoll       = 100 * time.Millisecond
)

const halted = "it is not healed, because of --on-corruption=halt"

// tryHeal heals one replica at a time, or notes why it does not.
func (c *Comparer) tryHeal(ctx context.Context, r *replica, o *round) {
	waits := func(why string) {
		c.update(func() {
			if r.finding.doubt == certain { // else it names the command
				r.finding.waits = why
			}
		})
	}
	switch doubt, _ := o.doubt(); {
	case doubt != certain && r.keptInDoubt:
	case doubt == certain && !c.Heal:
		waits(halted)
	case doubt == certain && !o.decided():
		waits(fmt.Sprintf("%d of %d replicas answer, too few to tell which is right", o.voters, o.size))
	case time.Now().Before(r.nextHeal):
		if r.replaced {
			waits("it differs again after a repair; the next one begins at " + r.nextHeal.UTC().Format(time.RFC3339))
		}
	case c.healer.TryLock():
		defer c.healer.Unlock()
		if err := c.heal(ctx, r); err != nil && ctx.Err() == nil {
			c.Log.Warn("a replica that differs is not healed yet", "what", r.name, "why", err)
			waits(err.Error())
		}
	}
}

// heal compares all messages first. That finds those which only this replica has, and proves that the
// leader's copy is the best one and can be read.
func (c *Comparer) heal(ctx context.Context, r *replica) error {
	began := time.Now()
	var suspected seqset.Set
	c.update(func() { suspected = r.suspected })
	soon(ctx, func() bool { return c.current(r) }) // it may have just stepped down
	o, err := c.compare(ctx, r, suspected, r.stream == nil)
	r.nextHeal = time.Now().Add(max(time.Second, healPauseGrows*time.Since(began)))
	if err != nil {
		return err
	}
	at := o.outvoted(o.own)
	if len(at) == 0 {
		return nil // the next check tells
	}
	c.suspect(r, o, at)
	c.note(r, o)
	if doubt, _ := o.doubt(); doubt != certain {
		return c.keepInDoubt(r, o.surplus(o.own))
	}
	switch best, leader := o.best(), slices.Index(o.nodes, r.Node.GroupLeader()); {
	case !o.decided() || !c.Heal:
		return nil
	case !slices.Contains(best, leader) || leader == o.own || r.stream != nil && slices.Contains(best, o.own):
		o.tell(ctx)
		return errors.New("it waits for other replicas that differ")
	case r.stream == nil && len(messages(o.outvoted(leader))) > 0:
		return c.merge(ctx, r, o)
	default:
		return c.copyLeader(ctx, r, o, o.nodes[leader])
	}
}

func (c *Comparer) copyLeader(ctx context.Context, r *replica, o *round, leader string) error {
	kept, err := c.keep(r, o.surplus(o.own))
	if err != nil {
		return err
	}
	r.healing.Store(true)
	defer r.healing.Store(false)
	s, err := c.adoptSnapshot(ctx, r, leader)
	if err != nil {
		return errors.Join(err, kept.Remove())
	}
	c.Log.Warn("this node replaces its replica with the leader's", "what", r.name, "kept", kept.Path)
	defer c.noteReplaced(r)
	return c.replace(ctx, r, s)
}

func (c *Comparer) noteReplaced(r *replica) {
	if time.Since(r.lastHeal) > 2*maxHealPause {
		r.healPause = 0
	}
	r.healPause = min(max(healPauseGrows*r.healPause, firstHealPause), maxHealPause)
	r.nextHeal = time.Now().Add(r.healPause)
	r.keptInDoubt, r.aside = false, nil
	c.update(func() { r.replaced, r.lastHeal, r.retry = true, time.Now(), 0 })
	c.Diverged.Refresh()
}

// adoptSnapshot leaves the replica paused, unless it fails. A paused replica cannot lead, so two never
// copy from each other.
func (c *Comparer) adoptSnapshot(ctx context.Context, r *replica, leader string) (s seam.RaftSnapshot, _ error) {
	if leader == "" {
		return s, errors.New("the group has no leader")
	}
	if err := c.Leadership.Hold(r.Member, leadership.Healing); err != nil {
		return s, err
	}
	c.drain(ctx, r)
	group := r.asset.Group
	a, err := c.ask(ctx, leader, request{Verb: snapshot, Group: group,
		After: moment{Commits: map[string]uint64{group: c.js.Log(r.Member).Commit}}})
	if err == nil && !soon(ctx, func() (done bool) {
		done, err = c.raft.InstallSnapshot(r.Member, a.Snapshot)
		return done || err != nil
	}) {
		err = errNotCurrent
	}
	if err != nil {
		c.Leadership.Release(r.Member, leadership.Healing)
		return s, fmt.Errorf("get the leader's snapshot: %w", err)
	}
	return a.Snapshot, nil
}

// replace makes the replica one that is behind its snapshot. The server then fills it from the leader,
// also after a crash.
func (c *Comparer) replace(ctx context.Context, r *replica, s seam.RaftSnapshot) error {
	var err error
	if r.stream == nil {
		err = c.empty(ctx, r, 0)
	} else {
		err = r.Adopt(s)
	}
	if err := c.Leadership.Replay(r.Member, leadership.Healing); err != nil {
		return err
	}
	await.Until(ctx, copyPoll, func() bool { return r.closed() || !seam.Paused(r.Node) })
	r.Rederive() // again: a check of the server may have spanned the refill
	return err
}
