package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// plainServer is one nats-server in this process.
type plainServer struct {
	jetstream.JetStream
	t   *testing.T
	c   *control.Client
	srv *server.Server
}

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func startPlain(t *testing.T, config string, streams ...jetstream.StreamConfig) plainServer {
	o := servertest.Standalone(t.TempDir())
	srv := servertest.Start(t, sure(o, o.ProcessConfigString("debug: false\n"+config)))
	s := plainServer{t: t, srv: srv}.login("u")
	for _, c := range streams {
		sure(s.CreateStream(t.Context(), c))
	}
	return s
}

// startEnforcing starts a server that enforces fences, as membershipd does.
func startEnforcing(t *testing.T, config string, streams ...jetstream.StreamConfig) plainServer {
	s := startPlain(t, config, streams...)
	sure(0, fence.Enforce(t.Context(), s.srv))
	return s
}

// login returns a new connection to the server.
func (s plainServer) login(user string) plainServer {
	nc := servertest.Connect(s.t, s.srv, nats.UserInfo(user, "p"))
	return plainServer{servertest.JetStream(s.t, nc), s.t, control.Adopt(nc), s.srv}
}

// work publishes six messages, and leaves the second of three deliveries unacknowledged.
func (s plainServer) work(stream string) {
	ctx := s.t.Context()
	c := sure(s.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{Durable: "c", AckWait: time.Hour}))
	for i := range 6 {
		sure(s.Publish(ctx, stream, make([]byte, 1000*i), jetstream.WithMsgID(fmt.Sprint(i+1))))
	}
	for i := range 3 {
		if m := sure(servertest.Next(c)); i != 1 {
			sure(0, m.DoubleAck(ctx))
		}
	}
}

func (s plainServer) messages(stream string) (all []entry) {
	sure(0, fetchMessages(s.t.Context(), s.c, stream, 1, 100, func(e entry) error { all = append(all, e); return nil }))
	return all
}

func (s plainServer) serves(stream string) bool {
	_, err := s.Publish(s.t.Context(), stream, nil, jetstream.WithRetryAttempts(0))
	return err == nil && !slices.ContainsFunc(sure(listConsumerInfos(s.t.Context(), s.c, stream)), (*consumerInfo).paused)
}

func (s plainServer) names() []string { return sure(StreamNames(s.t.Context(), s.c)) }

func TestMoveThereAndBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]jetstream.StreamConfig{
		"limits": {Description: "mine"}, "memory": {Storage: jetstream.MemoryStorage},
		"queue": {Retention: jetstream.WorkQueuePolicy}, "interest": {Retention: jetstream.InterestPolicy},
		"files of 2.14": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.Name = "S"
			ctx, a, b := t.Context(), startPlain(t, "", c), startPlain(t, "")
			a.work("S")
			stream := sure(a.Stream(ctx, "S"))
			sure(0, stream.DeleteMsg(ctx, 6))
			r := Move{From: a.c, To: b.c}.newRun()
			if r.dir = t.TempDir(); name == "files of 2.14" {
				r.to.version = "2.14.0"
			}
			sure(0, r.plan(ctx))
			sure(0, r.run(ctx))
			if a.serves("S") || !reflect.DeepEqual(a.messages("S"), b.messages("S")) {
				t.Error("the source serves, or the messages differ")
			}
			if _, err := (Move{From: a.c, To: b.c}).Undo(ctx); err == nil {
				t.Error("both streams are open")
			}
			if _, err := (Move{From: b.c, To: a.c}).Run(ctx); err == nil {
				t.Error("the old copy was replaced unasked")
			}
			sure(b.Publish(ctx, "S", nil))
			sure(Move{From: b.c, To: a.c, Replace: true}.Run(ctx))
			if now := sure(a.Stream(ctx, "S")).CachedInfo().Config; !reflect.DeepEqual(now, stream.CachedInfo().Config) {
				t.Errorf("the settings are %+v", now)
			}
			if ack := sure(a.Publish(ctx, "S", nil, jetstream.WithMsgID("5"))); !ack.Duplicate {
				t.Error("a duplicate was stored")
			}
			var delivered []uint64
			for range 4 {
				m := sure(servertest.Next(sure(a.Consumer(ctx, "S", "c"))))
				delivered = append(delivered, sure(m.Metadata()).Sequence.Stream)
			}
			if slices.Sort(delivered); !slices.Equal(delivered, []uint64{2, 4, 5, 7}) {
				t.Errorf("the consumer gets %v", delivered)
			}
		})
	}
}

func TestMoveFollowers(t *testing.T) {
	t.Parallel()
	origin := &jetstream.StreamSource{Name: "S"}
	ctx, b, a := t.Context(), startPlain(t, ""), startPlain(t, "", jetstream.StreamConfig{Name: "S"},
		jetstream.StreamConfig{Name: "A", Mirror: origin},
		jetstream.StreamConfig{Name: "B", Sources: []*jetstream.StreamSource{origin}})
	for i, s := range []plainServer{a, b} {
		sure(s.Publish(ctx, "S", []byte{byte(i)}))
		for _, name := range []string{"A", "B"} {
			c := sure(s.OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{
				DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: uint64(i + 1)}))
			if data := sure(servertest.Next(c)).Data(); data[0] != byte(i) {
				t.Errorf("%s has copied message %d again", name, data[0]+1)
			}
		}
		sure(Move{From: a.c, To: b.c}.Run(ctx))
	}
}

func TestSourceHeaders(t *testing.T) {
	message := func(header string) entry {
		return entryOf(store.Message{Header: []byte("NATS/1.0\r\nNats-Stream-Source: " + header + "\r\nA: b\r\n\r\n"),
			Payload: []byte("x")})
	}
	sources := []origin{{Name: "S"}, {Name: "SF", Filter: "a.*"}}
	for name, c := range map[string]struct{ has, want, origin string }{
		"2.9":            {"S 7", "S 7 > >", "S"},
		"2.9, filtered":  {"SF 7", "SF 7 a.* >", "SF"},
		"2.9, external":  {"S:hash 7", "S:hash 7 > >", "S"},
		"former origin":  {"T 7", "T 7", ""},
		"2.10":           {"S 7 > > a", "S 7 > > a", "S"},
		"identity":       {"S 7 > > a hash", "S 7 > > a", "S"},
		"two transforms": {"S 7 a\fb c\fd a hash", "S 7 a\fb c\fd a", "S"},
	} {
		if got, from := message(c.has).withResumableHeader(sources); !bytes.Equal(got.content, message(c.want).content) ||
			got.HeaderSize != message(c.want).HeaderSize || from != c.origin {
			t.Errorf("%s: got %q from %q", name, got.content, from)
		}
	}
}

func TestMoveRefusals(t *testing.T) {
	t.Parallel()
	type streams = []jetstream.StreamConfig
	for want, c := range map[string]struct {
		config string
		has    streams
		move   Move
	}{
		"has a stream of this name": {has: streams{{Name: "S"}}, move: Move{Replace: true}},
		"overlaps with stream T":    {has: streams{{Name: "T", Subjects: []string{"S"}}}},
		"reserves":                  {move: Move{Reserved: []string{"*"}}},
		"no stream \"T\"":           {move: Move{Skip: []string{"T"}}},
		"--replicas":                {move: Move{Replicas: 3}},
		"max_payload":               {config: "max_payload: 4000"},
		"has 5000 free":             {config: "accounts {A {jetstream {max_file: 5000}, users [{user: u, password: p}]}}"},
		"consumer c":                {config: "jetstream {limits {max_ack_pending: 5}}"},
		"may not publish": {
			config: `authorization {users [{user: u, password: p, permissions {publish {deny: "$JS.API.*.RESTORE.*"}}}]}`},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			a, b := startPlain(t, "", streams{{Name: "S"}}...), startPlain(t, c.config, c.has...)
			a.work("S")
			c.move.From, c.move.To = a.c, b.c
			for _, c.move.DryRun = range []bool{true, false} {
				if _, err := c.move.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("dry run %t: %v", c.move.DryRun, err)
				}
			}
			if !a.serves("S") || len(b.names()) != len(c.has) {
				t.Errorf("the source is fenced, or the target has %v", b.names())
			}
		})
	}
}

// TestMoveAfterKill stops a run behind each step, which only the first of two streams has taken.
func TestMoveAfterKill(t *testing.T) {
	t.Parallel()
	for last, name := range []string{"fence", "pause", "read", "write", "commit", "open"} {
		for _, undo := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " undo ", undo), func(t *testing.T) {
				t.Parallel()
				ctx, b := t.Context(), startPlain(t, "")
				a := startPlain(t, "", jetstream.StreamConfig{Name: "S"}, jetstream.StreamConfig{Name: "T"})
				a.work("S")
				m := Move{From: a.c, To: b.c}
				r := m.newRun()
				r.dir = t.TempDir()
				sure(0, r.plan(ctx))
				steps := []transferStep{r.fence, r.pause, r.read, r.write, r.commit, r.openAtTarget}
				sure(0, eachTransfer(ctx, r.toCopy, steps[:last]...))
				sure(0, steps[last](ctx, r.toCopy[0]))
				if undo && name != "open" {
					sure(m.Undo(ctx))
					a, b = b, a
				} else {
					sure(m.Run(ctx))
				}
				if len(b.messages("S")) != 6 || !b.serves("S") || !b.serves("T") || a.serves("S") || a.serves("T") {
					t.Error("the streams are not whole, or do not serve at the right place alone")
				}
			})
		}
	}
}

func TestMoveIsDisturbed(t *testing.T) {
	t.Parallel()
	plain := jetstream.StreamConfig{Name: "S"}
	for name, arrive := range map[string]int{"interrupt": 0, "fence lifted": 0, "late message": 7, "message lost": 6,
		"consumer lost": 6} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPlain(t, "", plain), startPlain(t, "")
			a.work("S")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			disturb := sync.OnceFunc(map[string]func(){
				"interrupt": cancel,
				"fence lifted": func() {
					sure(0, deleteGuard(ctx, a.c, "S"))
					sure(a.UpdateStream(ctx, plain))
				},
				"late message":  func() { sure(a.Publish(ctx, fence.MovePrefix+"S", nil)) },
				"message lost":  func() { sure(0, sure(b.Stream(ctx, "S")).DeleteMsg(ctx, 4)) },
				"consumer lost": func() { sure(0, b.DeleteConsumer(ctx, "S", "c")) },
			}[name])
			_, err := Move{From: a.c, To: b.c, Step: func(_, what string) {
				if what == "copied" {
					disturb()
				}
			}}.Run(ctx)
			if arrive == 0 && (err == nil || !a.serves("S") || len(b.names()) > 0) {
				t.Errorf("not taken back: %v", err)
			}
			if arrive > 0 && (err != nil || len(b.messages("S")) != arrive || len(sure(listConsumerInfos(ctx, b.c, "S"))) != 1) {
				t.Errorf("not copied again: %v", err)
			}
		})
	}
}

// TestUnknownPending: a cluster of 2.15 says only how many messages are pending.
func TestUnknownPending(t *testing.T) {
	for unacknowledged, delivered := range map[int]uint64{3: 5, 2: 2} {
		c := consumerInfo{NumAckPending: unacknowledged}
		c.AckFloor.Stream, c.Delivered.Stream = 2, 5
		for seq := range uint64(9) {
			c.addPendingCandidate(entryOf(store.Message{Seq: seq}), store.Consumer{})
		}
		if c.finishPosition(state{First: 1, Last: 8}); c.Delivered.Stream != delivered || c.AckFloor.Stream != 2 {
			t.Errorf("with %d pending: %+v", unacknowledged, c.consumerPosition)
		}
	}
}

// TestSnapshotOfFiles reads the format before 2.15. TestMoveThereAndBack has nats-server read it.
func TestSnapshotOfFiles(t *testing.T) {
	s, text := spool{path: t.TempDir() + "/s", consumerStates: map[string]store.Consumer{}}, ""
	var snapshot bytes.Buffer
	packed := s2.NewWriter(&snapshot)
	p := sure(store.NewPacker(packed, "S", []byte(`{"name": "S"}`)))
	sure(0, p.AddConsumer(store.Consumer{Name: "c", Delivered: 3, AckFloor: 1, Pending: []uint64{2}}, 3, []byte("{}")))
	for _, seq := range []uint64{1, 2, 3, 5} {
		sure(0, p.Add(store.Message{Seq: seq, Time: time.Now().UnixNano(), Subject: "S", Payload: fmt.Append(nil, "m", seq)}))
	}
	sure(0, errors.Join(p.Finish(6), packed.Close()))
	sure(0, s.unpack(t.Context(), &snapshot, "S", func(e entry) error {
		text += fmt.Sprintf("%d=%s ", e.Sequence, e.content[e.HeaderSize:])
		return nil
	}))
	if c := s.consumerStates["c"]; text != "1=m1 2=m2 3=m3 5=m5 " || c.Delivered != 3 ||
		!slices.Equal(c.Pending, []uint64{2}) {
		t.Errorf("%s, %+v", text, c)
	}
}

// TestMoveOfLaggingSource lets S drain the work queue Q after S has been copied, but before Q has.
// That order arises because the two streams source each other.
func TestMoveOfLaggingSource(t *testing.T) {
	t.Parallel()
	ctx, b, a := t.Context(), startPlain(t, ""), startPlain(t, "",
		jetstream.StreamConfig{Name: "Q", Subjects: []string{"Q"}, Retention: jetstream.WorkQueuePolicy,
			Sources: []*jetstream.StreamSource{{Name: "S", FilterSubject: "S"}}},
		jetstream.StreamConfig{Name: "S", Subjects: []string{"S"},
			Sources: []*jetstream.StreamSource{{Name: "Q", FilterSubject: "Q"}}})
	s, queue := sure(getStreamWithRetry(ctx, a.c, "S")).config, []origin{{Name: "Q"}}
	servertest.WaitUntil(t, "S is paused", func() bool { return s.pauseDraining(ctx, a.c, queue) })
	sure(a.Publish(ctx, "Q", []byte("job")))
	catchUp := sync.OnceFunc(func() {
		sure(0, s.resumeDraining(t.Context(), a.c, queue))
		servertest.WaitUntil(t, "Q is empty", func() bool { return len(a.messages("Q")) == 0 })
	})
	sure(Move{From: a.c, To: b.c, Step: func(stream, what string) {
		if stream == "S" && what == "verified" {
			catchUp()
		}
	}}.Run(ctx))
	if b.lost("Q", []string{"job"}) > 0 && b.lost("S", []string{"job"}) > 0 {
		t.Error("the message is in neither stream at the target")
	}
}

// TestMoveBackKeepsNewMessages adds a message to the stream S that a move has left behind, and then
// moves S back with Replace.
func TestMoveBackKeepsNewMessages(t *testing.T) {
	t.Parallel()
	const fenced = fence.MovePrefix + "S"
	publish := func(s plainServer, subject, payload string) uint64 {
		return sure(s.Publish(s.t.Context(), subject, []byte(payload))).Sequence
	}
	deleteMsg := func(s plainServer, seq uint64) {
		sure(0, sure(s.Stream(s.t.Context(), "S")).DeleteMsg(s.t.Context(), seq))
	}
	// sourceFrom creates the origin O anew, and waits until S has copied a message from it.
	sourceFrom := func(s plainServer, retention jetstream.RetentionPolicy, payload string) {
		ctx, settings := s.t.Context(), s.settings("S")
		sure(s.CreateStream(ctx, jetstream.StreamConfig{Name: "O", Retention: retention}))
		publish(s, "O", payload)
		settings.Sources = []*jetstream.StreamSource{{Name: "O"}}
		sure(s.UpdateStream(ctx, settings))
		servertest.WaitUntil(s.t, "S copies O", func() bool { return s.lost("S", []string{payload}) == 0 })
	}
	for name, c := range map[string]struct {
		change func(left, moved plainServer)
		kept   bool
	}{
		"before a deleted message": {kept: true, change: func(left, _ plainServer) {
			publish(left, fenced, "new")
			for range 2 * maxRequests {
				deleteMsg(left, publish(left, fenced, ""))
			}
		}},
		"before a sourced message": {kept: true, change: func(left, _ plainServer) {
			publish(left, fenced, "new")
			sourceFrom(left, jetstream.LimitsPolicy, "sourced")
		}},
		"before a sequence that the source has removed": {kept: true, change: func(left, moved plainServer) {
			publish(left, fenced, "new")
			publish(left, fenced, "")
			publish(moved, "S", "")
			deleteMsg(moved, publish(moved, "S", ""))
		}},
		"from a work queue": {kept: true, change: func(left, _ plainServer) {
			sourceFrom(left, jetstream.WorkQueuePolicy, "new")
		}},
		"from an origin that keeps it": {change: func(left, _ plainServer) {
			sourceFrom(left, jetstream.LimitsPolicy, "new")
		}},
		"none, but the source has removed the old ones": {change: func(_, moved plainServer) {
			sure(0, sure(moved.Stream(moved.t.Context(), "S")).Purge(moved.t.Context()))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startPlain(t, "")
			a.work("S")
			sure(Move{From: a.c, To: b.c}.Run(t.Context()))
			c.change(a, b)
			_, err := Move{From: b.c, To: a.c, Replace: true}.Run(t.Context())
			if c.kept && (!errors.Is(err, errNotDeleted) || a.lost("S", []string{"new"}) > 0) {
				t.Errorf("the only copy of a message was not kept: %v", err)
			}
			if !c.kept && err != nil {
				t.Error(err)
			}
		})
	}
}

// TestMoveBackKeepsMessageUnderRemovedSequence has nothing but timestamps to tell that a message is
// new, because the source has removed its own message with that sequence.
func TestMoveBackKeepsMessageUnderRemovedSequence(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), startPlain(t, "", jetstream.StreamConfig{Name: "S"}), startPlain(t, "")
	sure(Move{From: a.c, To: b.c}.Run(ctx))
	sure(a.Publish(ctx, fence.MovePrefix+"S", nil))
	sure(b.Publish(ctx, "S", nil))
	sure(0, sure(b.Stream(ctx, "S")).Purge(ctx))
	r := Move{From: b.c, To: a.c, Replace: true}.newRun()
	s := sure(r.listTransfers(ctx))[0]
	s.atSource.Created = s.atSource.Created.Add(-clockSlack) // as if the publish had come that much later
	if err := r.checkReplaced(ctx, s); !errors.Is(err, errNotDeleted) {
		t.Errorf("got %v", err)
	}
}

// TestMoveWithExternalOrigin moves a stream that copies Q of another account. A move that succeeds
// must not let the stream at the source take a later message out of Q.
func TestMoveWithExternalOrigin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		retention       jetstream.RetentionPolicy
		apis            string
		mirror, refused bool
	}{
		"work queue":          {retention: jetstream.WorkQueuePolicy, apis: ">", refused: true},
		"mirrored work queue": {retention: jetstream.WorkQueuePolicy, apis: ">", mirror: true, refused: true},
		"hidden work queue":   {retention: jetstream.WorkQueuePolicy, apis: "CONSUMER.>", refused: true},
		"interest":            {retention: jetstream.InterestPolicy, apis: ">", refused: true},
		"limits":              {retention: jetstream.LimitsPolicy, apis: ">"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, a, b := t.Context(), startPlain(t, externalOrigin(c.apis)), startPlain(t, "")
			other := a.login("o")
			sure(other.CreateStream(ctx, jetstream.StreamConfig{Name: "Q", Retention: c.retention}))
			queue := &jetstream.StreamSource{Name: "Q",
				External: &jetstream.ExternalStream{APIPrefix: "other.API", DeliverPrefix: "deliver"}}
			settings := jetstream.StreamConfig{Name: "A", Sources: []*jetstream.StreamSource{queue}}
			if c.mirror {
				settings = jetstream.StreamConfig{Name: "A", Mirror: queue}
			}
			sure(a.CreateStream(ctx, settings))
			if c.retention == jetstream.InterestPolicy { // Q keeps no message before it has a consumer
				servertest.WaitUntil(t, "A reads Q", func() bool { return len(sure(consumerNames(ctx, other.c, "Q"))) == 1 })
			}
			sure(other.Publish(ctx, "Q", []byte("early")))
			a.reaches("A", 1)

			move := Move{From: a.c, To: b.c}
			_, err := move.Run(ctx)
			if c.refused {
				if err == nil {
					sure(other.Publish(ctx, "Q", []byte("late")))
					a.reaches("A", 2)
					servertest.WaitUntil(t, "Q is empty", func() bool { return len(other.messages("Q")) == 0 })
					t.Fatal("only the stream that the move left behind has the new message")
				}
				if !strings.Contains(err.Error(), "would keep taking messages out of Q") || len(b.names()) > 0 {
					t.Fatalf("the target has %v: %v", b.names(), err)
				}
				sure(a.UpdateStream(ctx, jetstream.StreamConfig{Name: "A"})) // as the error advises
				_, err = move.Run(ctx)
			}
			if err != nil || b.lost("A", []string{"early"}) > 0 {
				t.Errorf("the stream has not moved: %v", err)
			}
		})
	}
}
