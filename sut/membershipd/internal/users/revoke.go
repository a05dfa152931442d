package users

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	holdLimit     = 5 * time.Second        // longest time that a changed user's commands wait
	peersWait     = 2 * time.Second        // for the other nodes to close the user's connections
	interestDelay = 100 * time.Millisecond // until all nodes know that a subscription has ended
	confirmDelay  = 20 * time.Millisecond  // before the first look at whether a consumer has stopped
	sweepRetry    = time.Second
	sweepLimit    = 30 * time.Second
	sweepAll      = 5 * time.Minute // for what was missed while JetStream or a node was away
)

// revocations stop the consumers of users who may read less of a stream than before. JetStream
// does not know users: a push consumer goes on delivering into its maker's inbox, and so does a
// request for messages that still waits. Both end here, while the user's new connections wait:
//
//	rights change -> connections closed -> other nodes did so, too -> consumers stopped -> commands pass
//	                 |<------------- new connections log in, and their commands wait ------------>|
//
// Commands wait for at most holdLimit, so that one unavailable stream does not lock the user out of everything. A
// revocation nevertheless stays open until a sweep has confirmed it; see withheldStreams.
type revocations struct {
	anyOpen atomic.Bool // open is not empty

	mu   sync.Mutex
	open []*revocation
	kick chan struct{}
	// doubted are streams whose readers' rights have changed. A consumer may deliver where its owner
	// may not publish any more. Nobody waits for these: they are looked at within sweepRetry.
	doubted map[string]bool

	// suspended are the streams on which the last sweep left a suspended consumer. Any change of rights may let such a
	// consumer resume. Only RemoveConsumers uses the map.
	suspended map[string]bool

	deletions deletions
}

// A revocation lists the streams on which a user's consumers are not yet confirmed to have stopped. revocations.mu
// guards all fields.
type revocation struct {
	access.Effect
	taken   bool          // a sweep has begun since the change
	done    chan struct{} // the user's commands may pass
	release func()        // closes done
}

// includes reports whether a list of streams names a stream, or all streams.
func includes(names []string, stream string) bool {
	return slices.Contains(names, stream) || slices.Contains(names, access.AnyStream)
}

func newRevocations() *revocations {
	return &revocations{kick: make(chan struct{}, 1), doubted: map[string]bool{}, suspended: map[string]bool{}}
}

func (r *revocations) doubt(names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range names {
		r.doubted[s] = true
	}
}

// takeDoubted moves the doubted streams to names.
func (r *revocations) takeDoubted(names map[string]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.Copy(names, r.doubted)
	clear(r.doubted)
}

// add makes the users of these effects wait if they lost access to streams.
func (r *revocations) add(effects []access.Effect) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range effects {
		if len(e.Streams) == 0 {
			continue
		}
		done := make(chan struct{})
		v := &revocation{Effect: e, done: done, release: sync.OnceFunc(func() { close(done) })}
		time.AfterFunc(holdLimit, v.release)
		r.open = append(r.open, v)
		r.anyOpen.Store(true)
		select {
		case r.kick <- struct{}{}:
		default:
		}
	}
}

// await returns when no consumer of the user is left that it may not have. It takes at most
// holdLimit.
func (r *revocations) await(user, role string) {
	for _, v := range r.of(user, role) {
		<-v.done
	}
}

// of returns copies of the open revocations that concern a user.
func (r *revocations) of(user, role string) (mine []revocation) {
	if !r.anyOpen.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.open {
		if v.User == user || v.User == "" && v.Role == role {
			mine = append(mine, *v)
		}
	}
	return mine
}

// withheldStreams returns a test for the streams that a user has lost altogether, but whose consumers are not known to
// have stopped. It returns nil if the user has no open revocation. The firewall leaves out those streams' deliveries.
//
// A user who may still consume from the stream must get its deliveries, or they would use up max_deliver unseen. The
// firewall leaves out denied subjects in any case.
func (p *Cache) withheldStreams(user, role string) func(stream string) bool {
	var unconfirmed []string
	for _, v := range p.revoked.of(user, role) {
		unconfirmed = append(unconfirmed, v.Streams...)
	}
	if len(unconfirmed) == 0 {
		return nil
	}
	return func(stream string) bool { return includes(unconfirmed, stream) && !p.index.MayConsume(user, stream) }
}

// take adds the streams of all revocations to names, and says whether there are any.
func (r *revocations) take(names map[string]bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.open {
		v.taken = true
		for _, s := range v.Streams {
			names[s] = true
		}
	}
	return len(r.open) > 0
}

// finish confirms the streams that are not in failed, and lets the users go on who have no other streams left. A
// revocation that came during the sweep waits for the next one: this one may not have looked at its streams, or did so
// with the former rights.
func (r *revocations) finish(failed map[string]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = slices.DeleteFunc(r.open, func(v *revocation) bool {
		if v.taken && !failed[access.AnyStream] { // else the sweep has not looked at any stream
			v.Streams = slices.DeleteFunc(slices.Collect(maps.Keys(failed)),
				func(stream string) bool { return !includes(v.Streams, stream) })
		}
		if len(v.Streams) > 0 {
			return false
		}
		v.release()
		return true
	})
	r.anyOpen.Store(len(r.open) > 0)
}

// RemoveConsumers stops the push consumers of users who lost access to their stream, and resumes them when the access
// is back, until ctx ends. js is in the users' account. peers returns the other nodes, and whether each is up.
func (p *Cache) RemoveConsumers(ctx context.Context, js streams.Client, peers func() map[string]bool) {
	p.catalog.use(js)
	p.watchStreams(ctx, js.NC)
	all, retry := time.NewTicker(sweepAll), tick.Every(ctx, sweepRetry)
	defer all.Stop()
	todo := map[string]bool{}
	var swept access.Revisions
	for {
		select {
		case <-ctx.Done():
			return
		case <-all.C:
			todo[access.AnyStream] = true
		case <-retry:
			if p.Loaded() {
				p.revoked.takeDoubted(todo)
				if now, _ := p.index.Revisions(); now != swept {
					swept = now
					maps.Copy(todo, p.revoked.suspended)
				}
			}
		case <-p.revoked.kick:
		}
		usersWait := p.revoked.take(todo)
		if usersWait {
			p.awaitPeers(ctx, peers)
		}
		if len(todo) > 0 {
			p.sweepConsumers(ctx, js, todo)
			if usersWait {
				p.revoked.deletions.await(ctx, peers())
			}
			p.revoked.finish(todo)
		}
	}
}

// awaitPeers waits until the nodes that are up have applied what this one has, and so have closed
// the connections of users who lost rights.
func (p *Cache) awaitPeers(ctx context.Context, peers func() map[string]bool) {
	limited, cancel := context.WithTimeout(ctx, peersWait)
	defer cancel()
	mine, _ := p.index.Revisions()
	want := access.Revisions{access.Users: mine[access.Users], access.Roles: mine[access.Roles]}
	for limited.Err() == nil {
		_, _, wait, changed := p.Behind(peers(), want)
		if !wait {
			break
		}
		select {
		case <-limited.Done():
		case <-changed:
		}
	}
	select {
	case <-ctx.Done():
	case <-time.After(interestDelay):
	}
}

// sweepConsumers looks at all consumers of these streams, and leaves in todo those where that
// failed. JetStream also uses the opportunity to drop requests for messages whose maker does not
// listen.
func (p *Cache) sweepConsumers(ctx context.Context, js streams.Client, todo map[string]bool) {
	ctx, cancel := context.WithTimeout(ctx, sweepLimit)
	defer cancel()
	if todo[access.AnyStream] {
		names, err := js.StreamNames(ctx)
		if err != nil {
			return
		}
		delete(todo, access.AnyStream)
		for _, s := range names {
			todo[s] = true
		}
	}
	// JetStream answers a pause before the consumer's leader has applied it, so look again until it has.
	next := slices.Collect(maps.Keys(todo))
	for delay := confirmDelay; ; delay *= 2 {
		var stopping []string
		for _, stream := range next {
			switch stopped, err := p.sweepStream(ctx, js, stream); {
			case err != nil:
				p.log.Warn("cannot check a stream's consumers", "stream", stream, "error", err)
			case stopped:
				delete(todo, stream)
			default:
				stopping = append(stopping, stream)
			}
		}
		if len(stopping) == 0 || delay > sweepRetry || !await.Sleep(ctx, delay) {
			return
		}
		next = stopping
	}
}

// sweepStream checks all consumers of a stream. It reports whether all forbidden consumers are known to have stopped.
func (p *Cache) sweepStream(ctx context.Context, js streams.Client, stream string) (stopped bool, _ error) {
	all, err := js.Consumers(ctx, stream)
	if err == nil || streams.NotFound(err) {
		err = nil
		delete(p.revoked.suspended, stream)
	}
	stopped = true
	confirmRights := sync.OnceValue(func() error { return p.confirmRights(ctx) })
	for _, c := range all {
		if checkErr := p.checkConsumer(ctx, js, c, confirmRights); errors.Is(checkErr, errUnconfirmed) {
			stopped = false
		} else {
			err = errors.Join(err, checkErr)
		}
	}
	return stopped, err
}

// errUnconfirmed says that a consumer is being paused or resumed, or that another node deletes it. Its leader may not
// know yet, so the consumer must be checked again.
var errUnconfirmed = errors.New("the consumer's leader may not have applied the change yet")

// entitled says whether a consumer is a user's, and whether that user may have it. denied are subjects
// that it must not deliver.
func (p *Cache) entitled(c jetstream.ConsumerInfo) (may bool, denied []string, known bool, err error) {
	subject, owner := c.Config.DeliverSubject, c.Config.Metadata[firewall.OwnerKey]
	may, denied, known = p.index.InboxReader(subject, c.Stream)
	switch {
	case known || subject == "" || owner == "":
		return may, denied, known, nil
	case !p.Loaded():
		return false, nil, false, ErrNotLoaded
	}
	if may, denied = p.index.MayDeliver(owner, c.Stream, subject); !may {
		return false, nil, true, nil
	}
	stream, err := p.catalog.Storing(subject) // it may be newer than the consumer
	return stream == "", denied, true, err
}

// forbidden reports whether a consumer's user may not read what it delivers, or not publish where it delivers.
func (p *Cache) forbidden(c jetstream.ConsumerInfo) (bool, error) {
	if !p.enforce {
		return false, nil
	}
	may, denied, known, err := p.entitled(c)
	switch {
	case err != nil || !known || may && len(denied) == 0:
		return false, err
	case !may:
		return true, nil
	}
	holds, err := deniedCatalog{&p.catalog, denied}.Holds(c.Stream)
	return firewall.Denied(denied, holds, filters(c.Config)) != "", err
}

// checkConsumer suspends or deletes a forbidden consumer, and resumes a suspended consumer that is allowed again.
// confirmRights fails unless this node knows the newest rights.
func (p *Cache) checkConsumer(ctx context.Context, js streams.Client, c jetstream.ConsumerInfo,
	confirmRights func() error) error {
	forbidden, err := p.forbidden(c) //nolint:contextcheck // it has a time limit of its own
	suspended := isSuspension(c.Config.PauseUntil)
	if suspended {
		p.revoked.suspended[c.Stream] = true
	}
	switch {
	case err != nil || forbidden == suspended:
		return err
	case suspended:
		return p.resume(ctx, js, c, confirmRights)
	case keepsPosition(c.Config):
		return p.suspend(ctx, js, c)
	}
	p.log.Info("delete a consumer that its user may not have", "stream", c.Stream, "consumer", c.Name,
		"delivers_to", c.Config.DeliverSubject)
	err = p.revoked.deletions.do(func() error { return js.DeleteConsumer(ctx, c.Stream, c.Name) })
	if !streams.NotFound(err) {
		return err
	}
	return errUnconfirmed
}
