//go:build long

package generate_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/membershipd/backup"
	"github.com/unibus/unibus/sut/membershipd/control"
)

var carrySeeds = flag.Uint64("carry-seeds", 1, "how many seeds TestMoveAndRestoreBringEverything tries")

// restless features end streams or consumers, or need another account.
var restless = []string{"ephemeral", "inactive_threshold", "restore", "invalid", "imports", "duplicate_window",
	"recreate", "delete_stream"}

// timed are the features by which a stream changes without a client. The seeds take turns with them.
var timed = [][]string{nil, {"schedules", "schedule_repeats"}, {"mirror", "discard_new", "max_msgs"},
	{"max_age", "msg_ttl", "delete_markers"}, {"max_age", "msg_ttl"}}

// TestMoveAndRestoreBringEverything takes what the generator has made into membershipd, through a backup,
// and out again. The first seed also has the cases that it seldom draws.
func TestMoveAndRestoreBringEverything(t *testing.T) {
	t.Parallel()
	for seed := range *carrySeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			defer func() {
				if err := recover(); err != nil { // of sure
					t.Errorf("%v\n%s", err, debug.Stack())
				}
			}()
			rng := rand.New(rand.NewPCG(seed, 0))
			features := slices.Concat(generate.PickFeatures(rng, ""), generate.PickFeatures(rng, ""), []string{"consumers"})
			features = slices.DeleteFunc(features, func(f string) bool { return slices.Contains(restless, f) })
			features = append(features, timed[seed%uint64(len(timed))]...)
			if slices.Contains(features, "consumed_origin") { // a full copy that goes on would take its messages
				features = slices.DeleteFunc(features, func(f string) bool { return strings.HasPrefix(f, "discard_new") })
			}
			t.Log(features)
			e := start(t, "nats-server@"+program.LatestServer, 1)
			recordIn(t, e, withoutAudit{&generate.Generator{Features: features, Clients: 1, Streams: 3, Rate: 500}}, seed, 400)
			plain, daemon := enter(t, e), enter(t, start(t, "membershipd", 3))
			replicas := 3
			if slices.Contains(features, "persist_async") {
				replicas = 1
			}
			if seed == 0 {
				plain.addHardCases()
				abandonMove(plain, daemon)
			}
			carry(plain, daemon, replicas)
		})
	}
}

func carry(plain, daemon place, replicas int) {
	t, ctx := plain.t, plain.t.Context()
	before := plain.settle()
	sure(backup.Move{From: plain.c, To: daemon.c, Replicas: replicas, NoPlacement: true}.Run(ctx))
	want := plain.look() // the fence keeps it still
	for name, c := range want.consumers {
		if c.Config.MaxDeliver > 0 { // its pending messages go on to fail
			c.NumAckPending = before.consumers[name].NumAckPending
		}
	}
	daemon.compare("the move in", want)

	names := sure(backup.StreamNames(ctx, daemon.c))
	f := sure(backup.Create(ctx, daemon.c, filepath.Join(t.TempDir(), "b.tar"), names, nil, nil))
	defer f.Close() //nolint:errcheck // only read
	for _, name := range names {
		must(t, daemon.DeleteStream(ctx, name))
	}
	sure(f.Restore(ctx, daemon.c, backup.Choice{Streams: names}, nil, func(string) {}))
	daemon.compare("the restore", want)

	sure(backup.Move{From: daemon.c, To: plain.c, Replicas: 1, Replace: true}.Run(ctx))
	plain.compare("the move out", want)
}

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// place is an administrator's connection to a cluster.
type place struct {
	jetstream.JetStream
	t *testing.T
	c *control.Client
}

func enter(t *testing.T, e *workload.Env) place {
	nc := sure(nats.Connect(e.Cluster.Nodes()[0].Endpoints().Client, nats.Nkey(e.Identity.Public(), e.Identity.Sign),
		nats.Timeout(time.Minute)))
	t.Cleanup(nc.Close)
	return place{sure(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))), t, control.Adopt(nc)}
}

// holdings are settings and messages as lines, and the consumers by their full names.
type holdings struct {
	lines     []string
	consumers map[string]*jetstream.ConsumerInfo
	streams   map[string]*jetstream.StreamInfo
	messages  map[string]message // by line
}

type message struct {
	stream, subject string
	seq             uint64
	expires         time.Time // zero for never
	scheduled       bool
}

func (m message) expiredAt(t time.Time) bool { return !m.expires.IsZero() && m.expires.Before(t) }

// ticking has a schedule that repeats all the time.
const ticking = "TICKING"

// settle waits for the generator's schedules and markers, which each cluster would write in an order of its
// own. Other messages go on to expire.
func (p place) settle() (h holdings) {
	until(p.t, func() bool {
		earlier, still := h, true
		h = p.look()
		for _, m := range h.messages {
			c := h.streams[m.stream].Config
			due := m.scheduled && c.AllowMsgSchedules && strings.HasPrefix(m.subject, m.stream+".")
			if due && !strings.Contains(m.subject, ".at.") {
				_ = sure(p.Stream(p.t.Context(), m.stream)).Purge(p.t.Context(), jetstream.WithPurgeSubject(m.subject))
			}
			marks := c.SubjectDeleteMarkerTTL > 0 && m.expiredAt(time.Now().Add(time.Minute))
			still = still && (c.Sealed || !due && !marks)
		}
		return maps.EqualFunc(earlier.streams, h.streams, func(a, b *jetstream.StreamInfo) bool {
			return a.State.LastSeq == b.State.LastSeq
		}) && still
	})
	return h
}

// mayGrow reports whether a copy may have been full, and go on later. A mirror of 2.15.3 with one replica
// does so only at the target.
func (h holdings) mayGrow(stream string) bool {
	s := h.streams[stream]
	if s == nil {
		return false
	}
	c := s.Config
	return c.Discard == jetstream.DiscardNew && (c.Mirror != nil || c.Sources != nil && (c.MaxAge > 0 || c.AllowMsgTTL))
}

// look leaves out the fence, the replicas, and what tells a source where to go on.
func (p place) look() holdings {
	ctx, h := p.t.Context(), holdings{consumers: map[string]*jetstream.ConsumerInfo{},
		streams: map[string]*jetstream.StreamInfo{}, messages: map[string]message{}}
	for name, subjects := range sure(backup.StreamSubjects(ctx, p.c)) {
		s := sure(p.Stream(ctx, name))
		if last := s.CachedInfo().State.LastSeq; name == ticking {
			until(p.t, func() bool { return sure(s.Info(ctx)).State.LastSeq > last })
			continue
		}
		c := s.CachedInfo().Config
		c.Description, _, _ = strings.Cut(c.Description, "[left")
		c.Subjects, c.Replicas, c.Placement = subjects, 0, nil
		delete(c.Metadata, "_nats.ver") // that of the server which answers
		for _, source := range c.Sources {
			source.OptStartSeq = 0
		}
		h.streams[name] = s.CachedInfo()
		h.lines = append(append(h.lines, string(sure(json.Marshal(c)))), p.messages(ctx, name, h)...)
		all := s.ListConsumers(ctx)
		for info := range all.Info() {
			if c := info.Config; c.Durable != "" && c.Metadata["_nats.src.stream"]+c.Metadata["_nats.mirror.stream"] == "" {
				c.Replicas, c.PauseUntil = 0, nil
				delete(c.Metadata, "_nats.req.level") // a pause raises it
				delete(c.Metadata, "_nats.ver")
				h.lines, h.consumers[name+"/"+info.Name] = append(h.lines, name+string(sure(json.Marshal(c)))), info
			}
		}
		must(p.t, all.Err())
	}
	return h
}

func (p place) messages(ctx context.Context, stream string, h holdings) (lines []string) {
	for seq := uint64(1); ; {
		var answer struct {
			Error   *jetstream.APIError
			Message struct {
				Subject, Time string
				Seq           uint64
				Hdrs, Data    []byte
			}
		}
		must(p.t, json.Unmarshal(sure(p.Conn().RequestWithContext(ctx, "$JS.API.STREAM.MSG.GET."+stream,
			fmt.Appendf(nil, `{"seq":%d,"next_by_subj":">"}`, seq))).Data, &answer))
		if answer.Error != nil {
			if !errors.Is(answer.Error, jetstream.ErrMsgNotFound) {
				p.t.Fatal(answer.Error)
			}
			return lines
		}
		m := answer.Message
		headers := slices.DeleteFunc(strings.Split(strings.ReplaceAll(string(m.Hdrs), "Nats-Ttl", "Nats-TTL"), "\r\n"),
			func(h string) bool { return strings.HasPrefix(h, "Nats-Stream-Source:") })
		lines = append(lines, fmt.Sprintf("%s %d %s %s %q %x", stream, m.Seq, m.Subject, m.Time, headers,
			sha256.Sum256(m.Data)))
		about := message{stream: stream, subject: m.Subject, seq: m.Seq,
			scheduled: strings.Contains(string(m.Hdrs), "Nats-Schedule:")}
		if life := lifetime(h.streams[stream].Config, string(m.Hdrs)); life > 0 {
			about.expires = sure(time.Parse(time.RFC3339, m.Time)).Add(life)
		}
		h.messages[lines[len(lines)-1]], seq = about, m.Seq+1
	}
}

// lifetime returns 0 for a message that stays.
func lifetime(c jetstream.StreamConfig, headers string) time.Duration {
	_, ttl, _ := strings.Cut(headers, "Nats-TTL: ")
	switch ttl, _, _ = strings.Cut(ttl, "\r"); {
	case ttl == "never":
		return 0
	case ttl == "" || !c.AllowMsgTTL:
		return c.MaxAge
	}
	life, err := time.ParseDuration(ttl)
	if err != nil {
		life = sure(time.ParseDuration(ttl + "s"))
	}
	return min(life, cmp.Or(c.MaxAge, life))
}

// compare does not wait. A consumer may go back only if it has pending messages, or skips to the last of
// each subject. Pending messages may fail meanwhile.
func (p place) compare(after string, want holdings) {
	got := p.look()
	changed := map[string]bool{} // streams whose consumers rightly count other messages
	for name, w := range want.streams {
		if g := got.streams[name]; g != nil && g.State.LastSeq != w.State.LastSeq {
			// An empty mirror that starts moves up to the first message of its origin.
			from := want.streams[cmp.Or(g.Config.Mirror, &jetstream.StreamSource{}).Name]
			skips := from != nil && g.State.Msgs == 0 && g.State.LastSeq <= from.State.LastSeq
			if changed[name] = g.State.LastSeq > w.State.LastSeq && (skips || want.mayGrow(name)); !changed[name] {
				p.t.Errorf("after %s, %s is\n%s\nand was\n%s", after, name, sure(json.Marshal(g)), sure(json.Marshal(w)))
			}
		}
	}
	for _, line := range slices.Concat(want.lines, got.lines) {
		m := cmp.Or(want.messages[line], got.messages[line])
		if m.expiredAt(time.Now()) || want.mayGrow(m.stream) && m.seq > want.streams[m.stream].State.LastSeq {
			changed[m.stream] = true
			continue
		}
		if was, is := slices.Contains(want.lines, line), slices.Contains(got.lines, line); was != is {
			p.t.Errorf("before %t, after %s %t: %s", was, after, is, line)
		}
	}
	for name, w := range want.consumers {
		g := got.consumers[name]
		if g == nil || changed[w.Stream] {
			continue
		}
		least, owed := w.NumPending, g.NumPending+uint64(g.NumAckPending)
		if w.Config.MaxDeliver <= 0 {
			least += uint64(w.NumAckPending)
		}
		exact := w.NumAckPending == 0 && w.Config.DeliverPolicy != jetstream.DeliverLastPerSubjectPolicy
		if owed < least || exact && (owed != least || g.Delivered.Stream < w.Delivered.Stream) {
			p.t.Errorf("after %s, consumer %s is\n%s\nand was\n%s", after, name, sure(json.Marshal(g)), sure(json.Marshal(w)))
		}
	}
}

// abandonMove leaves a stream as a command does that is killed when its restore begins.
func abandonMove(from, to place) {
	ctx := from.t.Context()
	fenced := func(stage string) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: "KILLED", Subjects: []string{"_MOVE.killed"},
			Description: "[" + stage + ": membershipd move ABCD at 2026-01-31T02:00:04.000Z]"}
	}
	sure(from.CreateStream(ctx, fenced("leaving")))
	sure(to.Conn().RequestWithContext(ctx, "$JS.API.STREAM.RESTORE.KILLED",
		fmt.Appendf(nil, `{"config":%s}`, sure(json.Marshal(fenced("arriving"))))))
}

func (p place) addHardCases() {
	type stream = jetstream.StreamConfig
	type consumer = jetstream.ConsumerConfig
	ctx := p.t.Context()
	put := func(subject, ttl string) {
		m := nats.NewMsg(subject)
		if ttl != "" {
			m.Header.Set("Nats-TTL", ttl)
		}
		sure(p.PublishMsg(ctx, m))
	}
	holds := func(name string, n uint64) {
		//nolint:contextcheck // until has the context of the test
		until(p.t, func() bool { return sure(p.Stream(ctx, name)).CachedInfo().State.Msgs == n })
	}
	from := func(name string) []*jetstream.StreamSource { return []*jetstream.StreamSource{{Name: name}} }
	for _, s := range []stream{
		{Name: "JOBS", Retention: jetstream.WorkQueuePolicy}, {Name: "EVENTS", Retention: jetstream.InterestPolicy},
		{Name: "OFFERS", AllowMsgTTL: true}, {Name: "ARCHIVE", Sources: from("OFFERS")},
		{Name: "FOREVER", AllowMsgTTL: true, MaxAge: time.Second},
		{Name: "AGING", AllowMsgTTL: true, MaxAge: time.Hour},
		{Name: ticking, Subjects: []string{"tick.*"}, AllowMsgSchedules: true},
		{Name: "PLANNED", Subjects: []string{"plan.*"}, AllowMsgSchedules: true},
		{Name: "FULL", Mirror: from("DEFAULTS")[0], MaxMsgs: 1, Discard: jetstream.DiscardNew},
		{Name: "DEFAULTS", Subjects: []string{"default.*"}}, {Name: "PURGED", Sources: from("DEFAULTS")},
		{Name: "SHOP", Subjects: []string{"shop.*"}, MaxMsgsPerSubject: 1, Sources: []*jetstream.StreamSource{{
			Name:              "DEFAULTS",
			SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "default.>", Destination: "shop.>"}},
		}}},
	} {
		sure(p.CreateStream(ctx, s))
	}
	sure(p.CreateConsumer(ctx, "DEFAULTS", consumer{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy,
		MemoryStorage: true}))
	sure(p.CreateConsumer(ctx, "DEFAULTS", consumer{Durable: "later", OptStartSeq: 20,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy}))
	for prefix, when := range map[string]string{"tick": "@every 1s", "plan": "@every 24h"} {
		sure(p.PublishMsg(ctx, &nats.Msg{Subject: prefix + ".schedule",
			Header: nats.Header{"Nats-Schedule": {when}, "Nats-Schedule-Target": {prefix + ".fired"}}}))
	}
	for _, ttl := range []string{"", "10s", "30m", "20s"} {
		put("AGING", ttl)
	}
	put("FOREVER", "never")
	put("default.colour", "")
	put("default.price", "")
	holds("SHOP", 2)
	put("shop.price", "")
	holds("PURGED", 2)
	must(p.t, sure(p.Stream(ctx, "PURGED")).Purge(ctx))
	put("OFFERS", "never")
	holds("ARCHIVE", 1)
	put("OFFERS", "1s")
	holds("OFFERS", 1)
	for _, name := range []string{"JOBS", "EVENTS"} { // the first job fails, the second is done, the third waits
		c := sure(p.CreateConsumer(ctx, name, consumer{Durable: "w", MaxDeliver: 2, AckWait: time.Hour}))
		put(name, "")
		for range 2 {
			sure(p.Conn().RequestWithContext(ctx, sure(c.Next()).Reply(), []byte("-NAK")))
		}
		put(name, "")
		must(p.t, sure(c.Next()).DoubleAck(ctx))
		put(name, "")
		holds(name, 2)
	}
}
