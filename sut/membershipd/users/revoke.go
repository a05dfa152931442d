package users

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	holdLimit     = 5 * time.Second        // longest time that a changed user's commands wait
	peersWait     = 2 * time.Second        // for the other nodes to close the user's connections
	interestDelay = 100 * time.Millisecond // until all nodes know that a subscription has ended
	sweepRetry    = time.Second
	sweepLimit    = 30 * time.Second
	sweepAll      = 5 * time.Minute // for what was missed while JetStream or a node was away
)

// revocations take consumers away from users who may read less of a stream than before. JetStream
// does not know users: a push consumer goes on delivering into its maker's inbox, and so does a
// request for messages that still waits. Both end here, while the user's new connections wait:
//
//	rights change -> connections closed -> other nodes did so, too -> consumers deleted -> commands pass
//	                 |<------------- new connections log in, and their commands wait ------------>|
type revocations struct {
	mu   sync.Mutex
	open []*revocation
	kick chan struct{}
	// doubted are streams whose readers' rights have changed. A consumer may deliver where its owner
	// may not publish any more. Nobody waits for these: they are looked at within sweepRetry.
	doubted map[string]bool

	deletions deletions
}

type revocation struct {
	access.Effect
	taken bool          // a sweep has begun since the change; guarded by revocations.mu
	done  chan struct{} // the user's commands may pass
	once  sync.Once
}

// concerns says whether the user may have lost one of these streams.
func (r *revocation) concerns(names map[string]bool) bool {
	return slices.ContainsFunc(r.Streams, func(s string) bool {
		return names[s] || s == access.AnyStream && len(names) > 0
	})
}

func (r *revocation) release() { r.once.Do(func() { close(r.done) }) }

func newRevocations() *revocations {
	return &revocations{kick: make(chan struct{}, 1), doubted: map[string]bool{}}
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
		v := &revocation{Effect: e, done: make(chan struct{})}
		time.AfterFunc(holdLimit, v.release)
		r.open = append(r.open, v)
		select {
		case r.kick <- struct{}{}:
		default:
		}
	}
}

// await returns when no consumer of the user is left that it may not have. It takes at most
// holdLimit.
func (r *revocations) await(user, role string) {
	r.mu.Lock()
	var mine []*revocation
	for _, v := range r.open {
		if v.User == user || v.User == "" && v.Role == role {
			mine = append(mine, v)
		}
	}
	r.mu.Unlock()
	for _, v := range mine {
		<-v.done
	}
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

// finish lets the users go on whose streams are not in failed. The others have waited long enough
// after holdLimit. A revocation that came during the sweep waits for the next one: this one may not
// have looked at its streams, or did so with the former rights.
func (r *revocations) finish(failed map[string]bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = slices.DeleteFunc(r.open, func(v *revocation) bool {
		if v.taken && !v.concerns(failed) {
			v.release()
		}
		select {
		case <-v.done:
			return true
		default:
			return false
		}
	})
}

// RemoveConsumers deletes the consumers of users who lost access to their stream, until ctx ends.
// js is in the users' account. peers returns the other nodes, and whether each is up.
func (p *Cache) RemoveConsumers(ctx context.Context, js streams.Client, peers func() map[string]bool) {
	p.catalog.use(js)
	p.watchStreams(ctx, js.NC)
	all, retry := time.NewTicker(sweepAll), tick.Every(ctx, sweepRetry)
	defer all.Stop()
	todo := map[string]bool{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-all.C:
			todo[access.AnyStream] = true
		case <-retry:
			if p.Loaded() {
				p.revoked.takeDoubted(todo)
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
	for stream := range todo {
		all, err := js.Consumers(ctx, stream)
		for _, c := range all {
			err = errors.Join(err, p.checkConsumer(ctx, js, c))
		}
		switch {
		case err == nil || streams.NotFound(err):
			delete(todo, stream)
		case !errors.Is(err, errDeleting):
			p.log.Warn("cannot check a stream's consumers", "stream", stream, "error", err)
		}
	}
}

// errDeleting says that another node deletes the consumer at the same time. Its leader may not know
// yet, and still deliver.
var errDeleting = errors.New("another node deletes the consumer")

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

// checkConsumer deletes a consumer whose user may not read what it delivers, or not publish where it
// delivers.
func (p *Cache) checkConsumer(ctx context.Context, js streams.Client, c jetstream.ConsumerInfo) error {
	may, denied, known, err := p.entitled(c) //nolint:contextcheck // it has a time limit of its own
	if err != nil || !known || may && len(denied) == 0 {
		return err
	}
	if may {
		holds, err := deniedCatalog{&p.catalog, denied}.Holds(c.Stream) //nolint:contextcheck // it has its own time limit
		if err != nil || firewall.Denied(denied, holds, filters(c.Config)) == "" {
			return err
		}
	}
	p.log.Info("delete a consumer that its user may not have", "stream", c.Stream, "consumer", c.Name,
		"delivers_to", c.Config.DeliverSubject)
	err = p.revoked.deletions.do(func() error { return js.DeleteConsumer(ctx, c.Stream, c.Name) })
	if !streams.NotFound(err) {
		return err
	}
	return errDeleting
}
