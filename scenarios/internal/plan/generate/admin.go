package generate

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

func adminFeatures() []Feature {
	return []Feature{
		{Name: "purge", Doc: "streams are purged: all of them, by subject, or up to a sequence", Weight: 4},
		// Rare, because replicas of v2.15.3 differ once one has replayed such a purge.
		{Name: "purge_keep", Doc: "purges keep the newest messages", Weight: 0.3, Needs: []string{"purge"}},
		{Name: "delete_msg", Doc: "messages are deleted or erased, alone or in runs", Weight: 4},
		// Rare, because v2.15.3 applies such a rejected deletion when it replays its Raft log.
		{Name: "delete_ahead", Doc: "deletions name sequences that do not exist yet", Weight: 0.3,
			Needs: []string{"delete_msg"}},
		{Name: "edit", Doc: "updates set and unset the options of the run", Weight: 4},
		{Name: "seal", Doc: "streams are sealed", Weight: 0.4},
		{Name: "delete_stream", Doc: "streams are deleted, and new ones created", Weight: 3},
		{Name: "recreate", Doc: "streams are deleted, and created again under the same name", Weight: 2},
	}
}

func adminOperations() []operation {
	return []operation{
		{name: "purge", feature: "purge", weight: 4, do: onStream(stream.shared, (*actor).purge)},
		{name: "delete messages", feature: "delete_msg", weight: 10,
			do: onStream(stream.shared, func(a *actor, ctx context.Context, s stream) {
				a.deleteRange(ctx, s, oneOf[uint64](a, 1, 1, 1, 1, 2, 8))
			})},
		{name: "edit", feature: "edit", weight: 4, do: onStream(stream.shared, (*actor).updateRandomOption)},
		{name: "seal", feature: "seal", weight: 1, do: onStream(stream.plain, (*actor).seal)},
		{name: "create stream", weight: 2, do: func(ctx context.Context, a *actor) { a.replenish(ctx) }},
		{name: "delete stream", feature: "delete_stream", weight: 1,
			do: onStream(stream.deletable, func(a *actor, ctx context.Context, s stream) {
				_ = a.deleteStream(ctx, s.Name)
				a.replenish(ctx)
			})},
		{name: "recreate", feature: "recreate", weight: 1, do: onStream(stream.deletable, (*actor).recreate)},
	}
}

func (a *actor) purge(ctx context.Context, s stream) {
	r := jetstream.StreamPurgeRequest{Subject: oneOf(a, "", a.subject(s), a.filter(s))}
	if a.enabled("purge_keep") && a.oneIn(2) {
		r.Keep = oneOf[uint64](a, 1, 2, 10)
	} else if a.oneIn(2) {
		r.Sequence = a.sequence(s)
	}
	_ = a.api(ctx, "STREAM.PURGE."+s.Name, encode(r))
}

// deleteRange deletes up to n consecutive sequences, in ascending or descending order. It skips sequences past the
// end of the stream unless "delete_ahead" is enabled.
func (a *actor) deleteRange(ctx context.Context, s stream, n uint64) {
	first, noErase, backwards := a.sequence(s), !a.oneIn(3), a.oneIn(2)
	if n > 1 && s.last >= n {
		first = min(first, s.last-n+1)
	}
	for i := range n {
		if backwards {
			i = n - 1 - i
		}
		if first+i > s.last && !a.enabled("delete_ahead") {
			continue
		}
		if transient(a.deleteMessage(ctx, s, first+i, noErase)) {
			return
		}
	}
}

func (a *actor) deleteMessage(ctx context.Context, s stream, seq uint64, noErase bool) error {
	type request struct {
		Seq     uint64 `json:"seq"`
		NoErase bool   `json:"no_erase,omitempty"`
	}
	return a.api(ctx, "STREAM.MSG.DELETE."+s.Name, encode(request{seq, noErase}))
}

// updateRandomOption updates s, setting or unsetting one enabled option. Other areas may adjust the update.
func (a *actor) updateRandomOption(ctx context.Context, s stream) {
	options := slices.DeleteFunc(streamOptions(), func(o option) bool { return o.fixed || !a.enabled(o.Name) })
	if s.Description = a.id(); len(options) > 0 {
		if o := pick(a.rand, options); o.unset != nil && a.oneIn(3) {
			o.unset(&s.StreamConfig)
		} else {
			o.set(a, &s.StreamConfig)
		}
	}
	for _, area := range a.areas {
		if area.onUpdateConfig != nil {
			area.onUpdateConfig(a, &s.StreamConfig)
		}
	}
	_ = a.update(ctx, s.StreamConfig)
}

// seal seals s, unless at most one stream is still writable.
func (a *actor) seal(ctx context.Context, s stream) {
	if a.count(stream.writable) > 1 {
		s.Sealed = true
		_ = a.update(ctx, s.StreamConfig)
	}
}

// replenish creates a stream if fewer streams are writable than at the start, unless too many sealed ones have piled
// up.
func (a *actor) replenish(ctx context.Context) {
	const maxSealed = 2
	if a.count(stream.writable) < a.initialStreams && a.count(stream.plain) < a.initialStreams+maxSealed {
		_ = a.createWithBlockSize(ctx, stream{StreamConfig: a.randomStreamConfig()})
	}
}

// deleteStream deletes a stream. If the outcome is unknown, the stream stays in the cache.
func (a *actor) deleteStream(ctx context.Context, name string) error {
	err := a.api(ctx, "STREAM.DELETE."+name, nil)
	if err == nil || errorCode(err) == jetstream.JSErrCodeStreamNotFound {
		a.forget(name)
	}
	for _, area := range a.areas {
		if err == nil && area.deleted != nil {
			area.deleted(name)
		}
	}
	return err
}

// recreate usually deletes s, and then creates a stream with the same name whether or not the deletion succeeded. If
// s still exists, the request tests a repeated or conflicting creation.
func (a *actor) recreate(ctx context.Context, s stream) {
	if !a.oneIn(4) {
		_ = a.deleteStream(ctx, s.Name)
	}
	if s.Sealed = false; s.plain() && len(s.Sources) == 0 && a.oneIn(2) {
		_ = a.createWithBlockSize(ctx, stream{StreamConfig: a.randomConfigNamed(s.Name)})
		return
	}
	_ = a.create(ctx, s)
}
