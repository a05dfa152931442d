package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

const (
	// confirmAfter outlasts the little that a leader does ahead of its log.
	confirmAfter = time.Second
	smallStream  = 256 << 10 // bytes; its contents are part of the first check
)

// finding is a confirmed difference of this node's replica.
type finding struct {
	what      string
	waits     string // why it is not healed yet
	fenced    bool   // another replica is better
	decided   bool   // by the latest round
	outvoted  bool   // fenced, and some round has decided it; a replica that falls silent or joins does not undo that
	doubt     doubt
	tolerated bool // by /healthz, because only the rest of an upgrade can decide it
}

// check compares which sequences the replicas have, and acts if this node's replica is outvoted.
func (c *Comparer) check(ctx context.Context, r *replica) {
	began := time.Now()
	o, err := c.judge(ctx, r)
	c.report(ctx, r, o, err, began)
	if err != nil {
		c.Log.Debug("replicas were not compared", "what", r.name, "error", err)
	}
	migrating := r.Migrating()
	defer c.wake.Send()
	c.update(func() {
		concluded := err == nil && o.decided() || errors.Is(err, errAlone)
		r.busy, r.checked = false, r.checked || concluded
		c.checks--
		r.periodic = time.Now().Add(checkInterval)
		if err == nil && o.voters == o.size && !o.partial && !o.putOff && !r.chosen && r.finding == nil {
			r.retry, r.notBefore = 0, time.Now().Add(confirmAfter)
			return
		}
		limit := maxRetry
		if err == nil && r.finding == nil { // the replica that is away checks itself when it returns
			limit = checkInterval
		}
		if migrating && c.Heal && r.finding != nil && r.finding.doubt == certain {
			limit = migrationRetry
		}
		r.retry = min(max(2*r.retry, hurry), limit)
		r.due, r.notBefore = true, time.Now().Add(r.retry)
		if !r.checked || r.finding != nil {
			time.AfterFunc(r.retry, c.wake.Send)
		}
	})
}

func (c *Comparer) judge(ctx context.Context, r *replica) (*round, error) {
	if c.trace(ctx, r.Node, &r.lineage) {
		return nil, c.rejoin(ctx, r)
	}
	var suspected seqset.Set
	var known *finding
	var first, chosen bool
	c.update(func() { suspected, known, first, chosen = r.suspected, r.finding, !r.checked, r.chosen })
	whole := first && c.Rate > 0 && r.stream == nil && r.state().Bytes <= smallStream
	o, err := c.compare(ctx, r, suspected, whole)
	if err != nil {
		return nil, err
	}
	if chosen && len(o.disputes) == 0 && !slices.ContainsFunc(o.surveys, func(a answer) bool { return a.Differs }) {
		c.update(func() { r.chosen = false })
	}
	at := o.outvoted(o.own)
	if len(at) > 0 && known == nil {
		if r.stream == nil { // the others do answer, so a probation must wait for the confirmation
			c.Probation.Compared(r.Machine(), time.Now(), probation.Pending)
		}
		end := o.surveys[o.own].End
		await.Sleep(ctx, confirmAfter)
		if o, err = c.compare(ctx, r, at.Sample(), false); err != nil {
			return nil, err
		}
		at = at.Within(o.outvoted(o.own))
		// At each roll-up a consumer's leader stores its deliveries ahead of its log. Another end confirms nothing.
		if r.stream != nil && o.surveys[o.own].End != end {
			at = messages(at)
		}
	}
	if len(at) == 0 {
		o.tell(ctx)
		switch jobs, err := c.lostJobs(ctx, r, o); {
		case err != nil:
			return nil, err
		case len(jobs) > 0:
			c.setFinding(r, &finding{what: inMessages(jobs), doubt: awaited, waits: r.advice(awaited)})
		case known != nil && known.fenced && !r.replaced && len(o.unproven.Within(suspected)) > 0:
			// The difference is still there, and counts again when the migration has ended.
		default:
			c.clear(r, o, suspected)
		}
		return o, nil
	}
	c.suspect(r, o, at)
	// A decided verdict stays: it may be on all messages, and this round has read a sample.
	if doubt, _ := o.doubt(); known == nil || !known.decided || !o.decided() || doubt != known.doubt {
		c.note(r, o)
	}
	c.tryHeal(ctx, r, o)
	return o, nil
}

// compare examines these sequences and a sample of the uneven ones, or else the whole stream.
func (c *Comparer) compare(ctx context.Context, r *replica, at seqset.Set, whole bool) (*round, error) {
	o, err := c.begin(ctx, r, false)
	if err != nil {
		return nil, err
	}
	all, uneven, err := o.sequences(ctx)
	if err != nil {
		return nil, err
	}
	if whole {
		at = all
	}
	return o, o.examine(ctx, seqset.Union(at, uneven))
}

// suspect sets what the next check reads. That must meet a doubt again.
func (c *Comparer) suspect(r *replica, o *round, at seqset.Set) {
	_, doubted := o.doubt()
	c.update(func() { r.suspected = seqset.Union(at.Sample(), doubted.Sample()) })
}

// note records that a round has outvoted this node's replica.
func (c *Comparer) note(r *replica, o *round) {
	f := &finding{what: "in its last sequence", waits: "it is being healed", fenced: !slices.Contains(o.best(), o.own),
		decided: o.decided(), tolerated: o.upgrading && !o.decided()}
	if at := messages(o.outvoted(o.own)); len(at) > 0 {
		f.what = inMessages(at)
	}
	if f.doubt, _ = o.doubt(); f.doubt != certain {
		f.waits, f.tolerated = r.advice(f.doubt), f.tolerated || o.untold && f.doubt == unexplained
	}
	c.setFinding(r, f)
}

func inMessages(at seqset.Set) string {
	return fmt.Sprintf("in messages from %d to %d", at[0].First, at[len(at)-1].Last)
}

func (c *Comparer) setFinding(r *replica, f *finding) {
	c.update(func() {
		if r.finding == nil {
			c.Log.Error("this node's replica differs from the others", "what", r.name, "where", f.what)
		}
		f.outvoted = f.fenced && (f.decided || r.finding != nil && r.finding.outvoted)
		r.finding = f
	})
	c.fenceAll()
	c.Changed()
}

// clear acts on a round that has found nothing wrong with this node's replica.
func (c *Comparer) clear(r *replica, o *round, examined seqset.Set) {
	if !o.decided() && len(o.disputes) == 0 {
		return
	}
	record := c.Absences(r.Machine())
	err := errors.Join(c.dropLeftovers(r, o), record.Settle(o.settled))
	if r.stream == nil {
		err = errors.Join(err, record.Agrees())
	}
	if err != nil {
		c.Log.Debug("the next check tidies up", "what", r.name, "error", err)
	}
	var was *finding
	c.update(func() {
		was, r.finding, r.suspected = r.finding, nil, r.suspected.Without(examined)
		if r.replaced {
			c.healed.Add(func() string { return r.name + ": differed " + was.what })
		}
		r.replaced, r.overruled, r.keptInDoubt, r.aside = false, false, false, nil
	})
	if was != nil {
		c.Log.Warn("this node's replica agrees with the others again", "what", r.name)
		c.fenceAll()
		c.Changed()
	}
}

// dropLeftovers makes up for the removals that a replica has missed.
func (c *Comparer) dropLeftovers(r *replica, o *round) error {
	switch {
	case !c.Heal || r.stream != nil && r.Node.Leader():
		return nil
	case r.stream != nil:
		return r.DropRemoved(slices.Collect(o.leftovers.All))
	}
	if _, err := c.keep(r, o.skipped); err != nil {
		return err
	}
	for seq := range seqset.Union(o.leftovers, o.outlived).All {
		_, _ = r.Store().RemoveMsg(seq) // it may be gone by now
	}
	return nil
}
