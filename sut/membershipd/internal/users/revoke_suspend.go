package users

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file suspends a durable push consumer whose user has lost the permission for it, and resumes the consumer when
// the permission is back. Deleting the consumer would make a brief revocation, such as a typo in a role, permanent: the
// consumer's position would be gone, and an interest stream would drop the messages that wait for it.
//
// A suspension is a JetStream pause, so it is replicated, and survives restarts and backups. Its pause_until is the
// only state. A date between the years 6000 and 6200 tells a suspension from a pause that somebody has asked for, and
// preserves such a pause, which is moved by 4000 years:
//
//	pause_until before       while suspended
//	none                     6000-01-01T00:00:00Z
//	2030-05-01T12:00:00Z     6030-05-01T12:00:00Z

const (
	suspensionYears = 4000 // a multiple of 400, so that leap days stay valid
	// temporaryThreshold is the longest inactive threshold that client libraries give to their own consumers, such as
	// ordered consumers and watchers.
	temporaryThreshold = 5 * time.Minute
)

var (
	// noPause stands for a consumer that was not paused before its suspension.
	noPause = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	// endlessPause is the date from which a pause needs no suspension. The pause of a move or a restore is later, and
	// must stay as it is, because the command recognizes it by its date.
	endlessPause = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
)

// keepsPosition reports whether an application relies on the consumer to remember what it has received.
func keepsPosition(c jetstream.ConsumerConfig) bool {
	return c.Durable != "" || c.InactiveThreshold > temporaryThreshold
}

// isSuspension reports whether a consumer's pause_until, which may be nil, was set by suspend.
func isSuspension(until *time.Time) bool {
	if until == nil {
		return false
	}
	earlier := until.UTC().AddDate(-suspensionYears, 0, 0)
	return !earlier.Before(noPause) && earlier.Before(endlessPause)
}

// suspensionOf returns the suspension that preserves a pause_until, which may be nil. It returns false if that pause
// needs no suspension.
func suspensionOf(until *time.Time) (time.Time, bool) {
	earlier := noPause
	if until != nil && until.After(noPause) {
		earlier = until.UTC()
	}
	return earlier.AddDate(suspensionYears, 0, 0), earlier.Before(endlessPause)
}

// suspend pauses a consumer, and preserves its earlier pause.
func (p *Cache) suspend(ctx context.Context, js streams.Client, c jetstream.ConsumerInfo) error {
	until, needed := suspensionOf(c.Config.PauseUntil)
	if !needed {
		return nil
	}
	p.log.Info("pause a consumer that its user may not have", "stream", c.Stream, "consumer", c.Name,
		"delivers_to", c.Config.DeliverSubject)
	return replacePause(ctx, js, c, until)
}

// changePauseIfAllowed passes on a request that ends or changes the pause of a push consumer. If the consumer's user
// may not have the consumer, it turns the request into a suspension. A restore, for example, resumes consumers from
// before a revocation, which would deliver all their messages before the next sweep.
func (p *Cache) changePauseIfAllowed(r consumerRequest) {
	forbidden, err := p.forbidden(jetstream.ConsumerInfo{Stream: r.stream, Name: r.name, Config: jetstream.ConsumerConfig{
		DeliverSubject: r.existing.DeliverSubject, FilterSubjects: seam.FiltersOf(r.existing),
		Metadata: r.existing.Metadata}})
	if err != nil {
		r.Refuse(server.NewJSClusterNotAvailError())
		return
	}
	var request server.JSApiConsumerPauseRequest
	_ = json.Unmarshal(r.Body, &request) // an empty body asks to resume
	if until, needed := suspensionOf(&request.PauseUntil); forbidden && needed {
		r.Body, _ = json.Marshal(server.JSApiConsumerPauseRequest{PauseUntil: until}) // the year is in range
	}
	r.Proceed()
}

// replacePause changes a consumer's pause, unless somebody else has changed it since c was read. All nodes check the
// same consumers, so a slow node would otherwise overwrite a newer pause. In both cases it returns errUnconfirmed.
func replacePause(ctx context.Context, js streams.Client, c jetstream.ConsumerInfo, until time.Time) error {
	err := js.ReplacePause(ctx, c, until)
	if err != nil && !streams.NotFound(err) && !streams.HasCode(err, streams.CodeWrongSequence) {
		return err
	}
	return errUnconfirmed
}

// resume ends a suspension, and restores the consumer's earlier pause.
func (p *Cache) resume(ctx context.Context, js streams.Client, c jetstream.ConsumerInfo,
	confirmRights func() error) error {
	// Another node may have suspended the consumer because of a revocation that has not reached this node yet.
	if err := confirmRights(); err != nil {
		return err
	}
	earlier := c.Config.PauseUntil.UTC().AddDate(-suspensionYears, 0, 0)
	if earlier.Equal(noPause) {
		earlier = time.Time{}
	}
	// The rights may have changed during confirmRights.
	if forbidden, err := p.forbidden(c); forbidden || err != nil { //nolint:contextcheck // it has its own time limit
		return err
	}
	p.log.Info("resume a consumer that its user may have again", "stream", c.Stream, "consumer", c.Name)
	return replacePause(ctx, js, c, earlier)
}

// confirmRights waits until this node has applied everything that the leaders of the access buckets have now.
func (p *Cache) confirmRights(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peersWait)
	defer cancel()
	if !p.Loaded() {
		return ErrNotLoaded
	}
	for _, w := range p.buckets {
		last, err := w.js.Last(ctx, w.stream(), ">")
		if err == nil {
			err = p.WaitApplied(ctx, w.bucket, last.Seq)
		}
		if err != nil {
			return fmt.Errorf("confirm that the %s are current: %w", w.bucket, err)
		}
	}
	return nil
}

// recheckPaused has a stream's consumers checked after a request that changes a paused push consumer. An update may
// make a suspended consumer allowed, and the end of a pause may let a forbidden consumer deliver. JetStream applies the
// request at an unknown time, so the check is repeated.
func (p *Cache) recheckPaused(stream string) {
	doubt := func() { p.revoked.doubt([]string{stream}) }
	doubt()
	time.AfterFunc(holdLimit, doubt)
}
