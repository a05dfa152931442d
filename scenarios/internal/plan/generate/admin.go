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
		// Rare, because v2.15.3 carries out such a refused deletion when it replays its Raft log.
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
				a.deleteRun(ctx, s, among[uint64](a, 1, 1, 1, 1, 2, 8))
			})},
		{name: "edit", feature: "edit", weight: 4, do: onStream(stream.shared, (*actor).editStream)},
		{name: "seal", feature: "seal", weight: 1, do: onStream(stream.plain, (*actor).seal)},
		{name: "create stream", weight: 2, do: func(ctx context.Context, a *actor) { a.replenish(ctx) }},
		{name: "delete stream", feature: "delete_stream", weight: 1,
			do: onStream(stream.disposable, func(a *actor, ctx context.Context, s stream) {
				_ = a.deleteStream(ctx, s.Name)
				a.replenish(ctx)
			})},
		{name: "recreate", feature: "recreate", weight: 1, do: onStream(stream.disposable, (*actor).recreate)},
	}
}

func (a *actor) purge(ctx context.Context, s stream) {
	r := jetstream.StreamPurgeRequest{Subject: among(a, "", a.subject(s), a.filter(s))}
	if a.on("purge_keep") && a.oneIn(2) {
		r.Keep = among[uint64](a, 1, 2, 10)
	} else if a.oneIn(2) {
		r.Sequence = a.sequence(s)
	}
	_ = a.api(ctx, "STREAM.PURGE."+s.Name, encode(r))
}

// deleteRun deletes n messages in a row, forwards or backwards.
func (a *actor) deleteRun(ctx context.Context, s stream, n uint64) {
	first, noErase, backwards := a.sequence(s), !a.oneIn(3), a.oneIn(2)
	if n > 1 && s.last >= n {
		first = min(first, s.last-n+1)
	}
	for i := range n {
		if backwards {
			i = n - 1 - i
		}
		if first+i > s.last && !a.on("delete_ahead") {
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

// editStream sets or unsets one option, and lets the other areas change theirs.
func (a *actor) editStream(ctx context.Context, s stream) {
	options := slices.DeleteFunc(streamOptions(), func(o option) bool { return o.fixed || !a.on(o.Name) })
	if s.Description = a.id(); len(options) > 0 {
		if o := pick(a.rand, options); o.unset != nil && a.oneIn(3) {
			o.unset(&s.StreamConfig)
		} else {
			o.set(a, &s.StreamConfig)
		}
	}
	for _, area := range a.areas {
		if area.edit != nil {
			area.edit(a, &s.StreamConfig)
		}
	}
	_ = a.update(ctx, s.StreamConfig)
}

// seal leaves one stream that takes messages.
func (a *actor) seal(ctx context.Context, s stream) {
	if a.count(stream.open) > 1 {
		s.Sealed = true
		_ = a.update(ctx, s.StreamConfig)
	}
}

// replenish creates a stream if fewer take messages than at the start.
func (a *actor) replenish(ctx context.Context) {
	const mostSealed = 2
	if a.count(stream.open) < a.initial && a.count(stream.plain) < a.initial+mostSealed {
		_ = a.createDrawn(ctx, stream{StreamConfig: a.drawStream()})
	}
}

// deleteStream keeps the belief in a stream whose fate is unknown.
func (a *actor) deleteStream(ctx context.Context, name string) error {
	err := a.api(ctx, "STREAM.DELETE."+name, nil)
	if err == nil || code(err) == jetstream.JSErrCodeStreamNotFound {
		a.forget(name)
	}
	for _, area := range a.areas {
		if err == nil && area.deleted != nil {
			area.deleted(name)
		}
	}
	return err
}

// recreate goes on whatever became of the deletion. Without one, the creation repeats an earlier one
// or conflicts with it.
func (a *actor) recreate(ctx context.Context, s stream) {
	if !a.oneIn(4) {
		_ = a.deleteStream(ctx, s.Name)
	}
	if s.Sealed = false; s.plain() && len(s.Sources) == 0 && a.oneIn(2) {
		_ = a.createDrawn(ctx, stream{StreamConfig: a.drawNamed(s.Name)})
		return
	}
	_ = a.create(ctx, s)
}
