package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// survey finds the chosen streams in both clusters.
func (r *moving) survey(ctx context.Context) (all []*transfer, _ error) {
	if err := insistFor(ctx, grace, func() error { return call(ctx, r.From, "INFO", nil, nil) }); err != nil {
		return nil, fmt.Errorf("the login at the source does not reach JetStream: %w", err)
	}
	names, err := StreamNames(ctx, r.From)
	if err != nil {
		return nil, fmt.Errorf("list the streams of the source: %w", err)
	}
	for _, name := range slices.Concat(r.Streams, r.Skip) {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("the source has no stream %q in the account of this login", name)
		}
	}
	for _, name := range names {
		switch {
		case slices.Contains(r.Skip, name), len(r.Streams) > 0 && !slices.Contains(r.Streams, name):
			r.stays = append(r.stays, name)
		case strings.HasPrefix(name, "$MQTT_"):
			r.note("stream %s: is not moved: it is the server's own state of MQTT", name)
		case !strings.HasPrefix(name, moveProbe):
			all = append(all, &transfer{source: &site{config: config{Name: name}}})
		}
	}
	return all, eachTransfer(ctx, all, func(ctx context.Context, t *transfer) error {
		s, err := visit(ctx, r.From, t.name())
		if err != nil {
			return fmt.Errorf("at the source: %w", err)
		}
		if s.is(leaving) {
			t.killed = s.stamp.id
		}
		t.source = s
		if r.To == nil {
			return nil
		}
		if t.target, err = visit(ctx, r.To, t.name()); err != nil && !notFound(err) {
			return fmt.Errorf("at the target: %w", err)
		}
		return nil
	})
}

// plan finds out what is left to do, and every reason against it. Clients notice nothing of it.
func (r *moving) plan(ctx context.Context) error {
	if !r.to.runs(sinceFreeFilters) {
		return fmt.Errorf("the target runs nats-server %s, and needs %s or later", r.to.version, sinceFreeFilters)
	}
	all, err := r.survey(ctx)
	if err != nil {
		return err
	}
	for _, t := range all {
		if e := r.classify(t, all); e != nil {
			err = errors.Join(err, fmt.Errorf("stream %s: %w", t.name(), e))
		}
	}
	r.sort()
	r.pass(ctx, "reading", 1)
	if err := errors.Join(err, eachTransfer(ctx, r.fresh, r.checkRights, r.checkSubjects, r.checkOrigins,
		r.tryFence, r.checkReplaced, r.checkContent, r.warn)); err != nil {
		return err
	}
	if len(r.stays) > 0 {
		r.note("not chosen: %s", strings.Join(r.stays, ", "))
	}
	return r.probeAll(ctx)
}

func (r *moving) classify(t *transfer, all []*transfer) error {
	from := t.source.stamp
	committed := slices.ContainsFunc(all, func(o *transfer) bool {
		return o.source.is(left) && o.source.stamp.id == from.id
	})
	switch {
	case from.stage.ofRestore(), t.target != nil && t.target.stamp.stage.ofRestore():
		return errors.New("a restore of it is unfinished: run that restore again, or leave the stream out with --skip")
	case from.stage == arriving, t.target.is(leaving):
		return errors.New("a move in the other direction is unfinished: complete it, or take it back with --undo")
	case from.stage == left && t.target.is(serving):
		if there, here := t.target.State.Last, t.source.State.Last; there < here {
			r.note("stream %s: ends at %d at the source, but at %d at the target: has it moved elsewhere?", t.name(),
				here, there)
		}
		if t.source.exposed {
			r.note("stream %s: takes messages in both clusters: a client has lifted the fence at the source", t.name())
		}
		r.result.Earlier = append(r.result.Earlier, t.name())
		return nil
	case committed && t.target.is(arriving) && t.target.stamp.id == from.id:
		r.committed = append(r.committed, t)
		r.result.Earlier = append(r.result.Earlier, t.name())
	case from.stage == left:
		return errors.New("it has moved, but is not at this target: --skip leaves it out, --undo opens it again")
	case t.target.is(serving):
		return fmt.Errorf("the target has a stream of this name, with %d messages: delete it there, or leave it out "+
			"with --skip", t.target.State.Messages)
	case t.target != nil && t.target.exposed:
		return errExposed
	case t.target.is(left) && !r.Replace:
		return errors.New("the target still has the fenced copy that an earlier move left: --replace deletes it")
	default:
		r.fresh = append(r.fresh, t)
	}
	if from.stage != serving && (r.fenced.IsZero() || from.since.Before(r.fenced)) {
		r.fenced = from.since
	}
	return nil
}

// sort puts the streams into the order of a restore.
func (r *moving) sort() {
	var streams []Stream
	byName := map[string]*transfer{}
	for _, t := range r.fresh {
		streams = append(streams, Stream{Name: t.name(), config: t.source.config})
		byName[t.name()] = t
	}
	for i, s := range inOrder(streams) {
		r.fresh[i] = byName[s.Name]
	}
}

// checkRights sends malformed requests: JetStream refuses them, but only if the login may send them.
func (r *moving) checkRights(ctx context.Context, t *transfer) (err error) {
	if t.consumers, err = readersOf(ctx, r.From, t.name()); err != nil {
		return err
	}
	for _, side := range []struct {
		name string
		peer
		needs []string
	}{
		{"source", r.from, []string{"STREAM.UPDATE." + t.name(), "STREAM.SNAPSHOT." + t.name()}},
		{"target", r.to, []string{"STREAM.UPDATE." + t.name(), "STREAM.RESTORE." + t.name()}},
	} {
		if len(t.consumers) > 0 && side.runs(sincePause) {
			side.needs = append(side.needs, "CONSUMER.PAUSE."+t.name()+"."+t.consumers[0].Name)
		}
		for _, what := range side.needs {
			malformed := fields{}
			if strings.HasPrefix(what, "CONSUMER.") { // an empty request would end a pause
				malformed["pause_until"] = 0
			}
			if err := callWithin(ctx, glance, side.Client, what, malformed, nil); denied(err) {
				return fmt.Errorf("at the %s: %w", side.name, err)
			}
		}
	}
	return nil
}

func (r *moving) checkSubjects(ctx context.Context, t *transfer) error {
	c := t.source.config
	if i := slices.IndexFunc(r.Reserved, c.takes); i >= 0 && !t.source.more.NoAck {
		return fmt.Errorf("its subjects overlap with %s, which the target reserves: change them first", r.Reserved[i])
	}
	for _, subject := range c.Subjects {
		for _, at := range []struct {
			name string
			peer
			subject string
		}{{"target", r.to, subject}, {"target", r.to, fencePrefix + subject}, {"source", r.from, fencePrefix + subject}} {
			names, err := streamsWith(ctx, at.Client, at.subject)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(names, func(n string) bool { return n != c.Name }); i >= 0 {
				return fmt.Errorf("it needs the subject %s, which overlaps with stream %s at the %s: change or delete "+
					"that stream first", at.subject, names[i], at.name)
			}
		}
	}
	return nil
}

// checkOrigins refuses a mirror or source whose origin would go on without it.
func (r *moving) checkOrigins(ctx context.Context, t *transfer) error {
	for _, o := range t.source.config.origins() {
		if !slices.Contains(r.stays, o.Name) {
			continue
		}
		s, err := visit(ctx, r.From, o.Name)
		if err != nil {
			return err
		}
		if !s.is(left) {
			return fmt.Errorf("it copies stream %s, which stays: move both", o.Name)
		}
	}
	return nil
}

// tryFence asks the source to create the fenced stream. It judges the settings before it finds the name
// in use.
func (r *moving) tryFence(ctx context.Context, t *transfer) error {
	f := t.source.stamped(r.stamp(leaving))
	f["sealed"] = false
	config, err := f.set(t.source.Raw)
	if err != nil {
		return err
	}
	err = callWithin(ctx, glance, r.From, "STREAM.CREATE."+t.name(), config, nil)
	if hasCode(err, server.JSStreamInvalidConfigF, server.JSMirrorMaxMessageSizeTooBigErr,
		server.JSSourceMaxMessageSizeTooBigErr) {
		return fmt.Errorf("nats-server %s would refuse the fence: %s; change that setting, or upgrade the source first",
			r.from.version, reason(err))
	}
	return nil
}

// checkReplaced refuses to delete an old copy whose last message the source has never had.
func (r *moving) checkReplaced(ctx context.Context, t *transfer) error {
	if !t.target.is(left) || t.target.config.Mirror != nil {
		return nil
	}
	last := t.target.State.Last
	return fetch(ctx, r.To, t.name(), last, last, func(e entry) error {
		m, err := getMessage(ctx, r.From, t.name(), fields{"seq": last})
		beyondSource := last > t.source.State.Last
		differsAtSource := m.Sequence > 0 && m.Time.UnixNano() != e.Timestamp
		if !e.derived() && (beyondSource || differsAtSource) {
			return errExposed
		}
		return err
	})
}

// checkContent reads the stream if a message may be too large, or the position of a source unknown. A dry
// run always reads it.
func (r *moving) checkContent(ctx context.Context, t *transfer) error {
	if t.source.config.inMemory() && !r.to.runs(sinceArchive) {
		return fmt.Errorf("it is in memory, and nats-server %s restores only files: upgrade the target to %s, or leave "+
			"it out with --skip", r.to.version, sinceArchive)
	}
	limit := r.To.Conn().MaxPayload()
	lower := limit < r.From.Conn().MaxPayload()
	c := t.source.config
	if !lower && !r.DryRun && (!c.evicts() || len(caughtUp(ctx, r.From, c.Name, false)) == len(c.Sources)) {
		return nil
	}
	if err := insistFor(ctx, silence, func() error { return r.read(ctx, t) }); err != nil {
		return err
	}
	t.copy.drop()
	if lower && t.copy.largest > limit {
		return fmt.Errorf("it has a message of %d bytes, and the target accepts at most %d: raise its max_payload first",
			t.copy.largest, limit)
	}
	return nil
}

// warn names what will be different at the target.
func (r *moving) warn(_ context.Context, t *transfer) error {
	c := t.source.config
	localOrigins := len(c.origins())
	hasExternalOrigin := localOrigins < len(c.Sources) || localOrigins == 0 && c.Mirror != nil
	if hasExternalOrigin {
		r.note("stream %s: copies another account or domain, which the target must be able to reach", c.Name)
	}
	if c.Retention != "limits" {
		r.note("stream %s: no longer detects duplicates of messages that it has removed after their ack", c.Name)
	}
	if r.NoPlacement && c.Placement != nil {
		r.note("stream %s: loses its placement", c.Name)
	}
	if r.replicas(t) == 1 && r.Replicas == 0 && r.To.Conn().ConnectedClusterName() != "" {
		r.note("stream %s: has one replica, as at the source; --replicas changes that", c.Name)
	}
	if len(t.consumers) > 0 && !r.from.runs(sincePause) {
		r.note("stream %s: nats-server %s cannot pause consumers: messages delivered during the move are redelivered",
			c.Name, r.from.version)
	}
	for _, consumer := range t.consumers {
		if consumer.moves() && strings.HasPrefix(consumer.config.DeliverSubject, nats.InboxPrefix) {
			r.note("consumer %s/%s: pushes to %s, where membershipd lets only administrators subscribe", c.Name,
				consumer.Name, consumer.config.DeliverSubject)
		}
	}
	return nil
}
