package generate

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file has the random operations on mirrors and streams with sources. Both are called copies here, and a stream
// that they copy from is an origin. An area is the set of features and operations for one part of NATS, such as this
// one. Each run enables some features, and its clients (actors) pick operations by weight. Replies are only recorded; a
// checker ("the model") compares them with JetStream's rules after the run. Stored seeds depend on the order of the
// random calls here, including those whose result goes unused.

const v214 = "v2.14.0"

// copies is the state of the area for mirrors and sources during one run.
type copies struct {
	origins sync.Map // the names of streams that are copied
}

// copyArea returns the features of mirrors and sources with their operations, their setup, and their audit (the
// read-back after the faults). The other areas treat most copies and origins like any other stream, unless a stream is
// private, that is, reserved for one area.
func copyArea() area {
	c := &copies{}
	sources := []string{"sources"}
	return area{
		features: []Feature{
			{Name: "mirror", Doc: "a stream mirrors another", Weight: 3},
			{Name: "sources", Doc: "a stream copies several others", Weight: 3},
			{Name: "source_filter", Doc: "mirrors and sources select subjects", Weight: 4},
			{Name: "source_transforms", Doc: "mirrors and sources change subjects", Since: v210, Weight: 3},
			{Name: "source_start", Doc: "mirrors and sources begin at a sequence or a time", Weight: 2},
			{Name: "sparse_mirror", Doc: "mirrors with a filter or a start are replicated", Weight: 0.3,
				Needs: []string{"mirror", "source_filter"}},
			{Name: "source_edits", Doc: "edits add and remove sources", Needs: sources},
			{Name: "late_copies", Doc: "mirrors and sources are also created during the faults", Weight: 2},
			{Name: "consumed_origin", Doc: "a mirror or a source is the only consumer of a work queue or an interest stream",
				Since: v214, Needs: sources, Weight: 2},
			{Name: "republish", Doc: "streams publish what they store"},
		},
		operations: []operation{
			{name: "edit sources", feature: "source_edits", weight: 2, do: c.updateSources},
			{name: "create copy", feature: "late_copies", weight: 1, do: c.createLate},
			{name: "publish to origin", feature: "consumed_origin", weight: 20,
				do: onRandomStream(isConsumedOrigin, (*actor).publishPlain)},
		},
		onNewConfig: c.onNewConfig, onUpdateConfig: c.keepCopyable, setup: c.setup, audit: auditCopies,
	}
}

func isCopy(s stream) bool { return s.Mirror != nil || len(s.Sources) > 0 }

// hasSources reports whether s has sources and is not private.
func hasSources(s stream) bool { return s.isShared() && len(s.Sources) > 0 }

// isConsumedOrigin reports whether s is the work queue or interest stream of the "consumed_origin" feature.
func isConsumedOrigin(s stream) bool { return s.private && s.Retention != jetstream.LimitsPolicy }

// copyable reports whether s can serve as an origin. It excludes interest and work queue streams, whose consumers
// the copy would disturb; streams with direct gets, which a mirror would answer too; and streams that limit pending
// acks, which would reject the copy's consumer.
func copyable(s stream) bool {
	// takesPlainPublishes also excludes private streams.
	return s.takesPlainPublishes() && !isCopy(s) && s.Retention == jetstream.LimitsPolicy && !s.AllowDirect &&
		s.ConsumerLimits.MaxAckPending == 0
}

func (a *actor) publishPlain(ctx context.Context, s stream) { _, _ = a.publish(ctx, a.newMessage(s)) }

func (c *copies) onNewConfig(a *actor, cfg *config) {
	if a.sometimesUse("republish") {
		cfg.RePublish = &jetstream.RePublish{Source: ">", Destination: "re.>", HeadersOnly: a.oneIn(3)}
	}
	c.keepCopyable(a, cfg)
}

// keepCopyable resets the options that copyable excludes, if cfg belongs to an origin.
func (c *copies) keepCopyable(_ *actor, cfg *config) {
	if _, copied := c.origins.Load(cfg.Name); copied {
		cfg.Retention = jetstream.LimitsPolicy
		cfg.AllowDirect = false
		cfg.ConsumerLimits.MaxAckPending = 0
	}
}

func (c *copies) setup(ctx context.Context, a *actor) error {
	if a.featureEnabled("republish") {
		a.subscribe(ctx, "re.>", "", func(*nats.Msg) {}) // subscribe itself records each message
	}
	// Make sure that there is an origin. Marking the name first makes keepCopyable adjust its random configuration.
	if _, ok := a.randomStream(copyable); !ok && (a.featureEnabled("mirror") || a.featureEnabled("sources")) {
		name := a.newName("S")
		c.origins.Store(name, true)
		a.createWithRetry(ctx, stream{StreamConfig: a.randomConfigNamed(name)})
	}
	for _, kind := range []string{"mirror", "sources"} {
		if s, ok := c.randomCopy(a, kind); ok {
			a.createWithRetry(ctx, s)
		}
	}
	if a.featureEnabled("consumed_origin") {
		a.createConsumedOrigin(ctx)
	}
	return ctx.Err()
}

// createConsumedOrigin creates a work queue or interest stream, and a copy that is its only consumer.
func (a *actor) createConsumedOrigin(ctx context.Context) {
	origin := a.privateStream("O")
	copied := a.privateStream("C")
	origin.Retention = oneOf(a, jetstream.WorkQueuePolicy, jetstream.InterestPolicy)
	copied.Subjects = nil
	if a.oneIn(2) {
		a.makeMirror(&copied, a.randomSource(origin))
	} else {
		copied.Sources = []*jetstream.StreamSource{a.randomSource(origin)}
	}
	a.createWithRetry(ctx, origin)
	a.createWithRetry(ctx, copied)
}

// privateStream returns a stream without limits that is reserved for the calling area. Only its replica count,
// storage type and compression are random.
func (a *actor) privateStream(prefix string) stream {
	name := a.newName(prefix)
	drawn := a.randomConfigNamed(name)
	return stream{private: true, StreamConfig: config{Name: name, Subjects: []string{name + ".>"},
		Replicas: drawn.Replicas, Storage: drawn.Storage, Compression: drawn.Compression}}
}

func (c *copies) createLate(ctx context.Context, a *actor) {
	const maxCopies = 4
	n := a.countStreams(isCopy)
	if s, ok := c.randomCopy(a, oneOf(a, "mirror", "sources")); ok && n < maxCopies {
		_ = a.create(ctx, s) // the model checks the reply
	}
}

// randomCopy returns a new copy of the given kind, "mirror" or "sources". It reports false if that feature is
// disabled or no origin is available. Half of the copies have no limits, so that the model sees every message they
// received.
func (c *copies) randomCopy(a *actor, kind string) (s stream, ok bool) {
	if !a.featureEnabled(kind) {
		return s, false
	}
	s = a.privateStream("C")
	if a.oneIn(2) {
		s.StreamConfig = a.randomConfigNamed(s.Name)
	}
	s.private = false
	s.SubjectTransform = nil
	if kind == "mirror" {
		src, ok := c.anySource(a)
		if ok {
			a.makeMirror(&s, src)
		}
		return s, ok
	}
	if a.oneIn(2) {
		s.Subjects = nil
	}
	for range 1 + a.rand.IntN(3) {
		c.addSource(a, &s.StreamConfig)
	}
	return s, len(s.Sources) > 0
}

// makeMirror makes s a mirror of src. A mirror that skips messages gets one replica unless "sparse_mirror" is enabled.
// In v2.15.3 such a mirror's followers often stop at the first gap, which would hide any other bug in the run.
func (a *actor) makeMirror(s *stream, src *jetstream.StreamSource) {
	whole := src.FilterSubject == "" && src.SubjectTransforms == nil && src.OptStartSeq == 0 && src.OptStartTime == nil
	s.Mirror = src
	if !whole && !a.featureEnabled("sparse_mirror") {
		s.Replicas = 1
	}
}

// anySource picks an origin, marks it as such, and returns a random source configuration for it.
func (c *copies) anySource(a *actor) (*jetstream.StreamSource, bool) {
	origin, ok := a.randomStream(copyable)
	if !ok {
		return nil, false
	}
	c.origins.Store(origin.Name, true)
	return a.randomSource(origin), true
}

// addSource adds a random source to cfg, unless it would overlap with an existing source from the same origin.
func (c *copies) addSource(a *actor, cfg *config) {
	src, ok := c.anySource(a)
	if !ok {
		return
	}
	overlaps := func(other *jetstream.StreamSource) bool {
		eitherUnfiltered := other.FilterSubject == "" || src.FilterSubject == ""
		return other.Name == src.Name && (eitherUnfiltered || other.FilterSubject == src.FilterSubject)
	}
	if !slices.ContainsFunc(cfg.Sources, overlaps) {
		cfg.Sources = append(slices.Clone(cfg.Sources), src)
	}
}

func (a *actor) randomSource(origin stream) *jetstream.StreamSource {
	src := &jetstream.StreamSource{Name: origin.Name}
	under := func(tokens string) string { return origin.Name + "." + tokens }
	switch {
	case a.featureEnabled("source_transforms") && a.oneIn(2):
		transforms := []jetstream.SubjectTransformConfig{
			{Source: under("a.*"), Destination: under("c.{{wildcard(1)}}")}, {Source: under("b.>")}}
		src.SubjectTransforms = transforms[:1+a.rand.IntN(2)]
	case a.sometimesUse("source_filter"):
		src.FilterSubject = under(oneOf(a, "a.>", "b.*", "c.1"))
	}
	if !a.sometimesUse("source_start") {
		return src
	}
	if a.oneIn(4) {
		now := time.Now()
		src.OptStartTime = &now
	} else {
		src.OptStartSeq = a.randomSequence(origin)
	}
	return src
}

// updateSources removes, adds or replaces sources of a random stream.
func (c *copies) updateSources(ctx context.Context, a *actor) {
	s, ok := a.randomStream(hasSources)
	if !ok {
		return
	}
	if i := a.rand.IntN(len(s.Sources)); len(s.Sources) > 1 && a.oneIn(2) {
		s.Sources = slices.Delete(slices.Clone(s.Sources), i, i+1)
	} else {
		c.addSource(a, &s.StreamConfig)
		if a.oneIn(3) { // keep only the newest source
			s.Sources = s.Sources[len(s.Sources)-1:]
		}
	}
	_ = a.update(ctx, s.StreamConfig) // the model checks the reply
}

// auditCopies waits until the copies have caught up, and reads them.
func auditCopies(ctx context.Context, a *actor) error {
	// The timeout is long because a copy waits 30 s for its origin's reply, and backs off between attempts.
	const timeout, quietPolls = 90 * time.Second, 3
	all := slices.DeleteFunc(a.allStreams(), func(s stream) bool { return !isCopy(s) })
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// quiet counts the consecutive polls at which no copy lagged.
	for quiet := 0; len(all) > 0 && quiet < quietPolls && await.Sleep(waiting, time.Second); {
		quiet++
		if slices.ContainsFunc(all, func(s stream) bool { return a.lags(ctx, s) }) {
			quiet = 0
		}
	}
	for _, s := range all {
		a.readNewest(ctx, s)
	}
	return nil
}

// lags reports whether the copy s may be behind an origin that still exists, or has lost contact with that origin.
func (a *actor) lags(ctx context.Context, s stream) bool {
	info, err := call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+s.Name, nil)
	if isTransient(err) {
		return true // after a timeout or a temporary rejection, the lag is unknown
	}
	for _, origin := range append(info.Sources, info.Mirror) {
		if origin == nil || isCaughtUp(origin) {
			continue
		}
		// A copy cannot catch up with a deleted origin, so only an origin that may exist counts.
		if err := a.api(ctx, "STREAM.INFO."+origin.Name, nil); err == nil || isTransient(err) {
			return true
		}
	}
	return false
}

func isCaughtUp(origin *jetstream.StreamSourceInfo) bool {
	const heartbeat = 1100 * time.Millisecond // an origin sends one each second
	sinceContact := origin.Active             // -1 for never
	return origin.Lag == 0 && sinceContact >= 0 && sinceContact < heartbeat
}

// readNewest requests the list of s's deleted sequences, and reads its newest few hundred messages.
func (a *actor) readNewest(ctx context.Context, s stream) {
	const limit = 400
	var info jetstream.StreamInfo
	err := a.retry(ctx, func() (err error) {
		info, err = call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+s.Name, []byte(`{"deleted_details":true}`))
		return err
	})
	if errorCode(err) == jetstream.JSErrCodeBadRequest { // a gap of a mirror can be too long to list
		a.readOldest(ctx, s, limit)
		return
	}
	state := info.State
	remaining := min(state.Msgs, limit)
	for seq := state.LastSeq; seq >= state.FirstSeq && remaining > 0 && !isTransient(err); seq-- {
		if _, deleted := slices.BinarySearch(state.Deleted, seq); deleted {
			continue
		}
		err = a.retry(ctx, func() error {
			return a.api(ctx, "STREAM.MSG.GET."+s.Name, encode(map[string]uint64{"seq": seq}))
		})
		remaining--
	}
}

// readOldest reads up to limit messages from the start of s, without needing the list of deleted sequences.
func (a *actor) readOldest(ctx context.Context, s stream, limit int) {
	err := a.retry(ctx, func() error { return a.api(ctx, "STREAM.INFO."+s.Name, nil) })
	for seq := uint64(0); err == nil && limit > 0; limit-- {
		next := msgGetRequest{Seq: seq + 1, NextFor: ">"}
		err = a.retry(ctx, func() (err error) {
			seq, err = a.get(ctx, s.Name, next)
			return err
		})
	}
}
