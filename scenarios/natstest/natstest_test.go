package natstest_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/natstest"
)

func TestNoOrderIsLost(t *testing.T) {
	c := natstest.Start(t, natstest.Options{}) // three nats-servers, without Docker
	shop := NewShop(t, c.JetStream())          // your program
	shop.Order(100)
	c.Kill(c.Leader("ORDERS"))
	shop.Order(100)
	c.Verify() // no acknowledged order is lost
}

// TestDocumentsCompile: the first test is the example in the package's comment.
func TestDocumentsCompile(t *testing.T) {
	code, err := os.ReadFile("natstest_test.go")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(code), "func TestNoOrderIsLost(t *testing.T) {\n")
	example, _, _ = strings.Cut(example, "}\n")
	doc, err := os.ReadFile("natstest.go")
	if err != nil || !strings.Contains(string(doc), strings.ReplaceAll("\n"+example, "\n\t", "\n//\t")) {
		t.Errorf("the package's comment does not have the example (%v)", err)
	}
}

// Shop is the program under test.
type Shop struct {
	t      *testing.T
	js     jetstream.JetStream
	orders int
}

// NewShop creates its stream.
func NewShop(t *testing.T, js jetstream.JetStream) *Shop {
	s := &Shop{t: t, js: js}
	s.repeat(func(ctx context.Context) error {
		_, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"},
			Replicas: 3})
		return err
	})
	return s
}

// Order publishes orders.
func (s *Shop) Order(n int) {
	for range n {
		s.orders++
		order := fmt.Sprintf(`{"order": %d}`, s.orders)
		s.repeat(func(ctx context.Context) error {
			_, err := s.js.Publish(ctx, "orders.new", []byte(order), jetstream.WithMsgID(order))
			return err
		})
	}
}

// repeat repeats a request until it succeeds.
func (s *Shop) repeat(request func(ctx context.Context) error) {
	for {
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		err := request(ctx)
		cancel()
		if err == nil {
			return
		}
		if s.t.Context().Err() != nil {
			s.t.Fatal(err)
		}
	}
}

// failures keeps what a test would fail with.
type failures struct {
	testing.TB
	all []string
}

func (f *failures) Error(args ...any) { f.all = append(f.all, fmt.Sprint(args...)) }
func (f *failures) Errorf(format string, args ...any) {
	f.all = append(f.all, fmt.Sprintf(format, args...))
}

func (f *failures) expect(text string) {
	f.Helper()
	got := strings.Join(strings.Fields(strings.Join(f.all, " ")), " ")
	if !strings.Contains(got, text) || text == "" && got != "" {
		f.Fatalf("verify says %q, want %q", got, text)
	}
	f.all = nil
}

func TestVerify(t *testing.T) {
	f := &failures{TB: t}
	c := natstest.Start(f, natstest.Options{Nodes: 1})
	c.Verify()
	f.expect("nothing to verify")

	js := c.JetStream()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}})
	if err != nil {
		t.Fatal(err)
	}
	publish := func(payload string, opts ...jetstream.PublishOpt) {
		if _, err := js.Publish(ctx, "orders.new", []byte(payload), opts...); err != nil {
			t.Fatal(err)
		}
	}
	publish("first", jetstream.WithMsgID("1"))
	publish("first", jetstream.WithMsgID("1")) // a retry that the server recognizes
	future, err := js.PublishAsync("orders.new", []byte("second"))
	if err != nil {
		t.Fatal(err)
	}
	<-future.Ok()
	stranger, err := nats.Connect(c.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	if _, err := stranger.Request("orders.new", []byte("of another program"), time.Minute); err != nil {
		t.Fatal(err)
	}
	c.Verify()
	f.expect("")

	consumer, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	batch, err := consumer.Fetch(3)
	if err != nil {
		t.Fatal(err)
	}
	for m := range batch.Messages() {
		c.Received(m)
	}
	c.Verify()
	f.expect("")

	if err := s.DeleteMsg(ctx, 2); err != nil {
		t.Fatal(err)
	}
	c.Verify()
	f.expect(`second" was acked at sequence 2 and is not in the stream`)

	if err := js.DeleteStream(ctx, "ORDERS"); err != nil {
		t.Fatal(err)
	}
	c.Verify()
	f.expect("the stream ORDERS is gone, with 3 acknowledged messages")

	s, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs"},
		Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		t.Fatal(err)
	}
	for _, job := range []string{"handled", "left", "lost"} {
		if _, err := js.Publish(ctx, "jobs", []byte(job)); err != nil {
			t.Fatal(err)
		}
	}
	consumer, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	job, err := consumer.Next()
	if err != nil {
		t.Fatal(err)
	}
	c.Received(job)
	if err := job.DoubleAck(ctx); err != nil {
		t.Fatal(err)
	}
	c.Verify("JOBS")
	f.expect("")
	if err := s.DeleteMsg(ctx, 3); err != nil {
		t.Fatal(err)
	}
	c.Verify("JOBS")
	f.expect(`lost" was acked at sequence 3 and is not in the stream`)
}

// TestVerifyEmptyMessages: a message without a body counts like any other, in a stream that begins
// anywhere.
func TestVerifyEmptyMessages(t *testing.T) {
	f := &failures{TB: t}
	c := natstest.Start(f, natstest.Options{Nodes: 1})
	js := c.JetStream()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "PINGS", Subjects: []string{"ping"}, FirstSeq: 1000})
	if err != nil {
		t.Fatal(err)
	}
	all := []*nats.Msg{{}, {Data: []byte("  ")}, {Header: nats.Header{"Event": {"ping"}}}, {Data: []byte("body")}}
	for _, m := range all {
		m.Subject = "ping"
		if _, err := js.PublishMsg(ctx, m); err != nil {
			t.Fatal(err)
		}
	}
	consumer, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{HeadersOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	for range all {
		m, err := consumer.Next()
		if err != nil {
			t.Fatal(err)
		}
		c.Received(m)
	}
	c.Verify()
	f.expect("")

	if err := s.DeleteMsg(ctx, 1000); err != nil {
		t.Fatal(err)
	}
	c.Verify()
	f.expect("was acked at sequence 1000 and is not in the stream")
}
