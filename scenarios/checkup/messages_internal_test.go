package checkup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// sampleCases check the way from a sample to its finding. TestSamples takes the samples.
func sampleCases() (out []twoLooks) {
	for _, c := range messageChecks {
		found := onOrders(func(st *stream) {
			st.storeSample(c.id, sample{violations: newViolations("get STREAM", "a sample")})
		})
		out = append(out, twoLooks{"a sample shows " + c.id, found, nil, c.id, "ORDERS: a sample\nget ORDERS"})
	}
	return out
}

// TestSamples reads from a real server, and changes only what it has said about its state.
func TestSamples(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), testCluster{startNode(t, "n1", "", testAccounts)}
	js, conn := c.jetStream(t, "app"), c.connect(t, "app")
	st, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "ORDERS", Subjects: []string{"o.*"}, AllowDirect: true, AllowMsgTTL: true,
	})
	noError(t, err)
	for i := range 10 {
		_, err = js.Publish(ctx, fmt.Sprint("o.", i), []byte("x"), jetstream.WithMsgTTL(time.Hour))
		noError(t, err)
	}
	for _, name := range []string{"3", "none"} {
		_, err = st.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: name, FilterSubject: "o." + name})
		noError(t, err)
	}
	expect := func(want string, change func(*stream)) {
		t.Helper()
		var before *snapshot
		var got []string
		for range 2 {
			s, err := look(ctx, []Source{conn})
			noError(t, err)
			s.before, before, got = before, s, nil
			s.stream("ORDERS").Config.Replicas = 3
			change(s.stream("ORDERS"))
			s.index.size = 0 // the name may have changed
			for _, c := range messageChecks {
				c.probe(ctx, s)
				for _, f := range c.judge(s) {
					got = append(got, f.Evidence...)
				}
			}
		}
		if (want == "") != (len(got) == 0) || !strings.Contains(strings.Join(got, "\n"), want) {
			t.Errorf("finds %q, want %q", got, want)
		}
	}
	expect("", func(*stream) {})
	expect("message 1 should have expired", func(st *stream) { st.Now += timestamp(2 * time.Hour) })
	expect("message 4 matches o.3", func(st *stream) {
		st.Consumers[slices.IndexFunc(st.Consumers, func(c consumerInfo) bool { return c.Name == "3" })].Pending = 0
	})
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "TILL"})
	noError(t, err)
	sourcing := func(st *stream) { st.Sources = []origin{{originConfig: originConfig{Name: "TILL"}}} }
	expect("", sourcing)
	_, err = js.Publish(ctx, "TILL", nil)
	noError(t, err)
	expect("TILL has newer messages", sourcing)
	s, err := look(ctx, []Source{conn})
	noError(t, err)
	answers, err := s.stream("ORDERS").distinctDirectGets(ctx, 4, 2)
	if err != nil || len(answers) != 1 || !strings.HasPrefix(answers[0], "message 4 ") {
		t.Errorf("a direct get returns %q, %v", answers, err)
	}
	// Every third answer has another payload. It counts unless it is that of a mirror.
	for name, want := range map[string]string{"MIRROR": "", "MOCK": "or message 1"} {
		n := 0
		sub, err := conn.Conn.Subscribe("$JS.API.DIRECT.GET.MOCK", func(m *nats.Msg) {
			answer := &nats.Msg{Header: nats.Header{nats.JSStream: {"MOCK"}, nats.JSSequence: {"1"}}}
			if n++; n%3 == 0 {
				answer.Header[nats.JSStream], answer.Data = []string{name}, []byte("other")
			}
			_ = m.RespondMsg(answer)
		})
		noError(t, err)
		expect(want, func(st *stream) { st.Config.Name, st.Config.AllowTTL, st.Consumers = "MOCK", false, nil })
		noError(t, sub.Unsubscribe())
	}
}

// TestDifferenceSurvivesAFailedRead mocks replicas that differ in every message, and leaves one read unanswered.
// The checkup must end with the finding, or be incomplete.
func TestDifferenceSurvivesAFailedRead(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		snapshots       int
		failIn, failAt  int32 // the snapshot and the read in it that gets no answer, counted from 1
		leaderless      bool  // in the second snapshot
		repaired        bool  // in the second snapshot
		found, complete bool
	}{
		"first snapshot, same sequence":  {snapshots: 2, failIn: 1, failAt: 5, found: true, complete: true},
		"first snapshot, later sequence": {snapshots: 2, failIn: 1, failAt: 11, found: true, complete: true},
		"second snapshot, at once":       {snapshots: 2, failIn: 2, failAt: 1},
		"second snapshot, later":         {snapshots: 2, failIn: 2, failAt: 31, found: true, complete: true},
		"second of three snapshots":      {snapshots: 3, failIn: 2, failAt: 1},
		"third snapshot":                 {snapshots: 3, failIn: 3, failAt: 1, found: true, complete: true},
		"election":                       {snapshots: 2, leaderless: true},
		"repaired":                       {snapshots: 2, repaired: true, complete: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, c := t.Context(), testCluster{startNode(t, "n1", "", testAccounts)}
			js, conn := c.jetStream(t, "app"), c.connect(t, "app")
			_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS"})
			noError(t, err)
			for range 2 {
				_, err = js.Publish(ctx, "ORDERS", nil)
				noError(t, err)
			}
			var taken, reads atomic.Int32
			var timeOut atomic.Pointer[context.CancelCauseFunc]
			_, err = conn.Conn.Subscribe("$JS.API.DIRECT.GET.ORDERS", func(m *nats.Msg) {
				n := reads.Add(1)
				if taken.Load() == tc.failIn && n == tc.failAt {
					(*timeOut.Load())(errTimeout)
					return
				}
				answer := &nats.Msg{Header: nats.Header{nats.JSStream: {"ORDERS"}, nats.JSSequence: {"1"}}}
				if !tc.repaired || taken.Load() == 1 {
					answer.Data = fmt.Append(nil, n%2)
				}
				_ = m.RespondMsg(answer)
			})
			noError(t, err)
			differs := messageChecks[slices.IndexFunc(messageChecks, func(c check) bool { return c.id == "content-differs" })]
			var last *snapshot
			for range tc.snapshots {
				s, err := look(ctx, []Source{conn})
				noError(t, err)
				s.before, last = last, s
				orders := s.stream("ORDERS")
				orders.Config.Replicas, orders.Config.AllowDirect = 3, true
				if taken.Add(1) == 2 && tc.leaderless {
					orders.Group = &raftGroup{}
				}
				reads.Store(0)
				probeCtx, cancel := context.WithCancelCause(ctx)
				timeOut.Store(&cancel)
				differs.probe(probeCtx, s)
				cancel(nil)
			}
			if found := differs.judge(last); (len(found) > 0) != tc.found || (len(last.misses) == 0) != tc.complete {
				t.Errorf("finds %v, and misses %q", found, last.misses)
			}
		})
	}
}

func TestTimerOfAMessage(t *testing.T) {
	config := streamConfig{AllowTTL: true, AllowSchedules: true, MaxAge: time.Hour}
	for header, want := range map[string]time.Duration{
		"Nats-TTL: 5": 5 * time.Second, "Nats-TTL: 2m": 2 * time.Minute, "Nats-TTL: never": 0, "Other: 1": time.Hour,
		"Nats-Schedule: @at 1970-01-01T00:00:07Z": 7 * time.Second,
	} {
		_, due := config.messageDeadline(storedMessage{Header: []byte("NATS/1.0\r\n" + header + "\r\n\r\n")})
		if due.since(0) != want {
			t.Errorf("%s: due after %v, want %v", header, due.since(0), want)
		}
	}
}
