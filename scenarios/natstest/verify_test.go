package natstest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/natstest"
	"github.com/unibus/unibus/sut/base/await"
)

// rig is one node, and a program that has only its URL.
type rig struct {
	*failures
	*natstest.Cluster
	js jetstream.JetStream
}

// impatient is for tests of failures that Verify would wait for.
const impatient = time.Nanosecond

func newRig(t *testing.T, patience time.Duration) *rig {
	t.Parallel()
	r := &rig{failures: &failures{TB: t}}
	r.Cluster = natstest.Start(r.failures, natstest.Options{Nodes: 1, Patience: patience})
	nc, err := nats.Connect(r.URL(), nats.ReconnectWait(10*time.Millisecond), nats.MaxReconnects(-1))
	r.must(err)
	t.Cleanup(nc.Close)
	r.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	r.must(err)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) verify(want string, streams ...string) {
	r.Helper()
	r.Verify(streams...)
	r.expect(want)
}

func (r *rig) create(cfg jetstream.StreamConfig) jetstream.Stream {
	s, err := r.js.CreateStream(r.Context(), cfg)
	r.must(err)
	return s
}

func (r *rig) consumer(s jetstream.Stream, name string) jetstream.Consumer {
	c, err := s.CreateConsumer(r.Context(), jetstream.ConsumerConfig{Durable: name})
	r.must(err)
	return c
}

func (r *rig) publish(subject string, orders ...int) {
	for _, order := range orders {
		_, err := r.js.Publish(r.Context(), subject, fmt.Appendf(nil, `{"order":%d}`, order))
		r.must(err)
	}
}

// work handles one message, and acknowledges it.
func (r *rig) work(c jetstream.Consumer, handle func(jetstream.Msg)) {
	m, err := c.Next()
	r.must(err)
	if handle != nil {
		handle(m)
	}
	r.must(m.DoubleAck(r.Context()))
}

func (r *rig) awaitLast(s jetstream.Stream, seq uint64) {
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	await.Until(ctx, 10*time.Millisecond, func() bool {
		info, err := s.Info(ctx)
		r.must(err)
		return info.State.LastSeq >= seq
	})
}

func TestRetryNeedsAnID(t *testing.T) {
	r := newRig(t, 0)
	r.create(jetstream.StreamConfig{Name: "ORDERS"})
	r.create(jetstream.StreamConfig{Name: "PINGS"})
	retry := func(order string, opts ...jetstream.PublishOpt) {
		_, err := r.js.PublishAsync("ORDERS", []byte(order), opts...)
		r.must(err)
		_, err = r.js.Publish(r.Context(), "ORDERS", []byte(order), opts...)
		r.must(err)
	}
	r.DropPublishAck()
	retry("1", jetstream.WithMsgID("1"))
	r.publish("PINGS", 1, 1, 1, 1)
	r.verify("")
	r.Do("drop-publish-ack", "", "")
	retry("2")
	r.verify("app-duplicates (retry-without-id) Fault step-2 drop-publish-ack at")
}

func TestEqualMessagesAroundAKillAreNoRetries(t *testing.T) {
	r := newRig(t, 0)
	r.create(jetstream.StreamConfig{Name: "PINGS"})
	r.publish("PINGS", 1, 1, 1, 1, 1)
	r.Kill("n1")
	r.verify("")
}

func TestUncheckedPublishIsLost(t *testing.T) {
	r := newRig(t, impatient)
	r.create(jetstream.StreamConfig{Name: "ORDERS"})
	r.publish("ORDERS", 1)
	r.DropPublish()
	_, err := r.js.PublishAsync("ORDERS", []byte("unchecked"))
	r.must(err)
	r.publish("ORDERS", 3)
	r.verify("publish-lost")
	r.Allow("publish-lost")
	r.verify("")
	r.CutBeforeAck()
	r.verify("cut-before-ack has hit no message")
}

func TestFollows(t *testing.T) {
	for bug, patience := range map[string]time.Duration{"": 0, "repeated-effect": 0, "acked-without-work": impatient,
		"has not finished": impatient} {
		t.Run(bug, func(t *testing.T) {
			r := newRig(t, patience)
			r.Follows(natstest.Rule{Each: "ORDERS", LeadsTo: "INVOICES", By: "order"})
			r.create(jetstream.StreamConfig{Name: "INVOICES"})
			billing := r.consumer(r.create(jetstream.StreamConfig{Name: "ORDERS"}), "billing")
			invoice := func(m jetstream.Msg) {
				id := string(m.Data())
				if bug == "repeated-effect" {
					id = ""
				}
				_, err := r.js.Publish(r.Context(), "INVOICES", m.Data(), jetstream.WithMsgID(id))
				r.must(err)
			}
			r.publish("ORDERS", 1, 2)
			r.work(billing, invoice)
			switch bug {
			case "acked-without-work":
				r.work(billing, nil)
			case "", "repeated-effect":
				r.DeliverTwice()
				m, err := billing.Next()
				r.must(err)
				invoice(m)
				r.must(m.Ack())
				r.work(billing, invoice)
			}
			r.verify(bug)
		})
	}
}

func TestInterestStreamKeepsWhatAConsumerLacks(t *testing.T) {
	r := newRig(t, 0)
	s := r.create(jetstream.StreamConfig{Name: "EVENTS", Retention: jetstream.InterestPolicy})
	r.publish("EVENTS", 1) // without interest
	mail, audit := r.consumer(s, "mail"), r.consumer(s, "audit")
	r.publish("EVENTS", 2, 3)
	r.work(mail, nil)
	r.work(mail, nil)
	r.work(audit, nil)
	r.verify("")
	r.must(s.DeleteMsg(r.Context(), 3))
	r.verify("was acked at sequence 3 and is not in the stream")
}

func TestCopies(t *testing.T) {
	r := newRig(t, impatient)
	from := func(name string) []*jetstream.StreamSource { return []*jetstream.StreamSource{{Name: name}} }
	r.create(jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}})
	r.publish("orders.new", 1)
	r.publish("orders.paid", 1, 2, 2, 2)
	paid := r.create(jetstream.StreamConfig{Name: "PAID", Sources: []*jetstream.StreamSource{{Name: "ORDERS",
		SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "orders.paid", Destination: "paid"}}}}})
	mirror := r.create(jetstream.StreamConfig{Name: "MIRROR", Mirror: from("PAID")[0]})
	jobs := r.create(jetstream.StreamConfig{Name: "JOBS", Sources: from("PAID"), Retention: jetstream.WorkQueuePolicy})
	copies := []jetstream.Stream{jobs, mirror, paid}
	for _, s := range copies {
		r.awaitLast(s, 4)
	}
	r.work(r.consumer(jobs, "worker"), nil)
	r.verify("")
	for _, s := range copies {
		r.must(s.DeleteMsg(r.Context(), 3))
		r.verify(s.CachedInfo().Config.Name + ` lacks "ORDERS#4`)
	}
}

func TestStreamsMayRemoveWhatTheirConfigurationSays(t *testing.T) {
	r := newRig(t, 0)
	last := r.create(jetstream.StreamConfig{Name: "LAST", MaxMsgs: 2, MaxBytes: 1 << 20})
	r.create(jetstream.StreamConfig{Name: "STATE", AllowRollup: true})
	r.create(jetstream.StreamConfig{Name: "OUTBOX", Retention: jetstream.WorkQueuePolicy})
	sent := r.create(jetstream.StreamConfig{Name: "SENT", Sources: []*jetstream.StreamSource{{Name: "OUTBOX"}}})
	for _, subject := range []string{"LAST", "STATE", "OUTBOX"} {
		r.publish(subject, 1, 2, 3)
	}
	_, err := r.js.PublishMsg(r.Context(), &nats.Msg{Subject: "STATE", Header: nats.Header{jetstream.MsgRollup: {"sub"}}})
	r.must(err)
	r.awaitLast(sent, 3)
	r.verify("")
	r.must(last.DeleteMsg(r.Context(), 2))
	r.verify("1 of 3 acked messages is missing from LAST")
}

func TestReceivedMissesAMessage(t *testing.T) {
	r := newRig(t, impatient)
	billing := r.consumer(r.create(jetstream.StreamConfig{Name: "ORDERS"}), "billing")
	r.publish("ORDERS", 1, 2)
	r.work(billing, r.Received)
	r.work(billing, nil)
	r.verify("1 of 2 messages of ORDERS was never received")
}
