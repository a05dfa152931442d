package generate

import (
	"context"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// This file has the random operations that administer streams: purge, delete messages, update, seal, delete and create.
// Each run enables a random set of features, and actors (test clients) pick from the operations of those features, both
// in proportion to their weights. Errors are ignored, because every reply is recorded in the history and checked after
// the run.
//
// A stream value is the clients' cached view of a stream, and may be stale. onRandomStream picks a stream that
// satisfies a predicate. The generator is divided into areas, such as consumers or buckets, and a shared stream is one
// that no area has reserved. oneOf picks one of its arguments at random, and a.oneIn(n) is true once in n times.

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
		{name: "purge", feature: "purge", weight: 4, do: onRandomStream(stream.isShared, (*actor).purge)},
		{name: "delete messages", feature: "delete_msg", weight: 10,
			do: onRandomStream(stream.isShared, func(a *actor, ctx context.Context, s stream) {
				a.deleteRange(ctx, s, oneOf[uint64](a, 1, 1, 1, 1, 2, 8))
			})},
		{name: "edit", feature: "edit", weight: 4, do: onRandomStream(stream.isShared, (*actor).updateRandomOption)},
		{name: "seal", feature: "seal", weight: 1, do: onRandomStream(stream.takesPlainPublishes, (*actor).seal)},
		{name: "create stream", weight: 2, do: func(ctx context.Context, a *actor) { a.replenishStreams(ctx) }},
		{name: "delete stream", feature: "delete_stream", weight: 1,
			do: onRandomStream(stream.deletable, func(a *actor, ctx context.Context, s stream) {
				_ = a.deleteStream(ctx, s.Name)
				a.replenishStreams(ctx)
			})},
		{name: "recreate", feature: "recreate", weight: 1, do: onRandomStream(stream.deletable, (*actor).recreate)},
	}
}

func (a *actor) purge(ctx context.Context, s stream) {
	r := jetstream.StreamPurgeRequest{Subject: oneOf(a, "", a.randomSubject(s), a.randomFilter(s))}
	if a.featureEnabled("purge_keep") && a.oneIn(2) {
		r.Keep = oneOf[uint64](a, 1, 2, 10)
	} else if a.oneIn(2) {
		r.Sequence = a.randomSequence(s)
	}
	_ = a.api(ctx, "STREAM.PURGE."+s.Name, encode(r))
}

// deleteRange deletes up to n consecutive sequences, in ascending or descending order. It skips sequences past the
// end of the stream unless "delete_ahead" is enabled.
func (a *actor) deleteRange(ctx context.Context, s stream, n uint64) {
	first := a.randomSequence(s)
	noErase := !a.oneIn(3)
	backwards := a.oneIn(2)
	// Move a range back so that it ends within the stream.
	if n > 1 && s.lastSeq >= n {
		first = min(first, s.lastSeq-n+1)
	}
	for i := range n {
		if backwards {
			i = n - 1 - i
		}
		if first+i > s.lastSeq && !a.featureEnabled("delete_ahead") {
			continue
		}
		if isTransient(a.deleteMessage(ctx, s, first+i, noErase)) {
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
	options := slices.DeleteFunc(streamOptions(), func(o option) bool { return o.fixed || !a.featureEnabled(o.Name) })
	s.Description = a.uniqueID() // makes each update distinguishable in the history
	if len(options) > 0 {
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
	if a.countStreams(stream.writable) > 1 {
		s.Sealed = true
		_ = a.update(ctx, s.StreamConfig)
	}
}

// replenishStreams creates a stream if fewer streams are writable than at the start, unless too many sealed ones have
// piled up.
func (a *actor) replenishStreams(ctx context.Context) {
	const maxSealed = 2
	if a.countStreams(stream.writable) < a.initialStreams &&
		a.countStreams(stream.takesPlainPublishes) < a.initialStreams+maxSealed {
		_ = a.createWithBlockSize(ctx, stream{StreamConfig: a.randomStreamConfig()})
	}
}

// deleteStream deletes a stream. If the outcome is unknown, the stream stays in the cache.
func (a *actor) deleteStream(ctx context.Context, name string) error {
	err := a.api(ctx, "STREAM.DELETE."+name, nil)
	if err == nil || errorCode(err) == jetstream.JSErrCodeStreamNotFound {
		a.uncacheStream(name)
	}
	for _, area := range a.areas {
		if err == nil && area.deleted != nil {
			area.deleted(name)
		}
	}
	return err
}

// recreate deletes s, except one time in four, and then creates a stream with the same name whether or not the deletion
// succeeded. If s still exists, the request tests a repeated or conflicting creation.
func (a *actor) recreate(ctx context.Context, s stream) {
	if !a.oneIn(4) {
		_ = a.deleteStream(ctx, s.Name)
	}
	s.Sealed = false // a stream cannot be created sealed
	if s.takesPlainPublishes() && len(s.Sources) == 0 && a.oneIn(2) {
		_ = a.createWithBlockSize(ctx, stream{StreamConfig: a.randomConfigNamed(s.Name)})
		return
	}
	_ = a.create(ctx, s)
}
