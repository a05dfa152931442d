package firewall_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const (
	room    = "secret.room" // where alice may not publish
	silence = 100 * time.Millisecond
)

// attack is a message by which alice makes somebody else do what she may not.
type attack struct {
	name, subject, reply, body string
	header                     nats.Header
	within                     time.Duration // until the harm shows; 0 means at once
	refused                    bool          // nats-server refuses it without the firewall, since 2.15.3
}

const inbox = "_INBOX_alice.x"

func consumer(config string) string { return `{"stream_name":"ORDERS","config":{` + config + `}}` }

var attacks = []attack{
	{name: "a service answers in the room", subject: "svc.echo", reply: room, body: "forged"},
	{name: "a service deletes a stream", subject: "svc.echo", reply: "$JS.API.STREAM.DELETE.ORDERS", refused: true},
	{name: "JetStream answers in the room", subject: "$JS.API.INFO", reply: room},
	{name: "a stored message goes to the room", subject: "$JS.API.DIRECT.GET.ORDERS.orders.empty", reply: room},
	{name: "a stored message deletes a stream", subject: "$JS.API.DIRECT.GET.ORDERS.orders.empty",
		reply: "$JS.API.STREAM.DELETE.ORDERS", refused: true},
	{name: "a stored message creates a stream", subject: "$JS.API.DIRECT.GET.ORDERS.orders.create",
		reply: "$JS.API.STREAM.CREATE.EVIL", refused: true},
	{name: "a stored message with a header", subject: "$JS.API.DIRECT.GET.ORDERS.orders.rollup", reply: "room.logs.1"},
	{name: "an acknowledgement goes to the room", subject: "room.logs.1", reply: room},
	{name: "a fetched message goes to the room", subject: "$JS.API.CONSUMER.MSG.NEXT.ORDERS.pull", reply: room,
		body: `{"batch":1}`},
	{name: "a consumer without messages deletes a stream", subject: "$JS.API.CONSUMER.MSG.NEXT.ORDERS.none",
		reply: "$JS.API.STREAM.DELETE.ORDERS", body: `{"no_wait":true}`, refused: true},
	{name: "a consumer delivers to the room", subject: "$JS.API.CONSUMER.CREATE.ORDERS", reply: inbox,
		body: consumer(`"deliver_subject":"secret.room"`)},
	{name: "a named consumer", subject: "$JS.API.CONSUMER.CREATE.ORDERS.evil", reply: inbox,
		body: consumer(`"name":"evil","deliver_subject":"secret.room"`)},
	{name: "a durable consumer", subject: "$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.evil", reply: inbox,
		body: consumer(`"durable_name":"evil","deliver_subject":"secret.room"`)},
	{name: "a consumer, no reply", subject: "$JS.API.CONSUMER.CREATE.ORDERS",
		body: consumer(`"deliver_subject":"secret.room"`)},
	{name: "a consumer in the second JSON value", subject: "$JS.API.CONSUMER.CREATE.ORDERS", reply: inbox, body: "{}" +
		consumer(`"deliver_subject":"secret.room"`)},
	{name: "a consumer with two deliver subjects", subject: "$JS.API.CONSUMER.CREATE.ORDERS", reply: inbox,
		body: consumer(`"deliver_subject":"_INBOX_alice.y","DELIVER_SUBJECT":"secret.room"`)},
	{name: "a consumer whose name is escaped", subject: "$JS.API.CONSUMER.CREATE.ORDERS", reply: inbox,
		body: consumer(`"deliver\u005fsubject":"secret.room"`)},
	{name: "a consumer that no list shows", subject: "$JS.API.CONSUMER.CREATE.ORDERS", reply: inbox,
		body: consumer(`"deliver_subject":"_INBOX_alice.hidden","direct":true,"ack_policy":"none"`)},
	{name: "a roll-up erases other subjects", subject: "room.logs.2", header: nats.Header{"Nats-Rollup": {"all"}}},
	{name: "a roll-up behind another", subject: "room.logs.2", header: nats.Header{"A": {"b"}, "Nats-Rollup": {"ALL"}}},
	{name: "a roll-up of a pattern", subject: "room.logs.*", header: nats.Header{"Nats-Rollup": {"sub"}}},
	{name: "a schedule publishes in the room", subject: "room.timer",
		header: nats.Header{"Nats-Schedule": {"@at 2001-01-01T00:00:00Z"}, "Nats-Schedule-Target": {room}}, body: "forged",
		within: 3 * time.Second},
	{name: "an administrator who watches a bucket deletes a stream", subject: "$KV.mine.forged", body: "left out",
		header: nats.Header{"Status": {"100"}, "Description": {"Idle Heartbeat"},
			"Nats-Consumer-Stalled": {"$JS.API.STREAM.DELETE.ORDERS"}}},
}

// scene is what the attacks are about: three streams, a bucket, a service, and an administrator who
// listens.
type scene struct {
	t           *testing.T
	srv         *server.Server
	admin, user *nats.Conn
	js          jetstream.JetStream
	room        *nats.Subscription
	hidden      *nats.Subscription // alice's own
}

func newScene(t *testing.T, guarded bool) *scene {
	s := &scene{t: t, srv: start(t, guarded, nil)}
	s.admin, s.user = dial(t, s.srv, "admin"), dial(t, s.srv, alice)
	s.js = servertest.JetStream(t, s.admin)
	var err error
	if s.room, err = s.admin.SubscribeSync(room); err != nil {
		t.Fatal(err)
	}
	if s.hidden, err = s.user.SubscribeSync("_INBOX_alice.hidden"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.admin.Subscribe("svc.echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
		t.Fatal(err)
	}
	bucket, err := s.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "mine"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := bucket.WatchAll(t.Context(), jetstream.MetaOnly()); err != nil {
		t.Fatal(err)
	}
	for _, c := range []jetstream.StreamConfig{
		{Name: "ORDERS", Subjects: []string{"orders.>"}, AllowDirect: true, AllowRollup: true},
		{Name: "LOGS", Subjects: []string{"room.logs.*"}, AllowRollup: true},
		{Name: "TIMER", Subjects: []string{"room.timer", room}, AllowMsgSchedules: true, AllowRollup: true},
	} {
		if _, err := s.js.CreateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []jetstream.ConsumerConfig{{Durable: "pull"}, {Durable: "none", FilterSubject: "orders.none"}} {
		if _, err := s.js.CreateConsumer(t.Context(), "ORDERS", c); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range []*nats.Msg{
		{Subject: "orders.rollup", Header: nats.Header{"Nats-Rollup": {"all"}}},
		{Subject: "orders.empty"},
		{Subject: "orders.create", Data: []byte(`{"name":"EVIL","subjects":["payments.>"]}`)},
		{Subject: "room.logs.keep"},
	} {
		if _, err := s.js.PublishMsg(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// harm says what an attack achieved, and "" for nothing.
func (s *scene) harm(within time.Duration) string {
	s.t.Helper()
	if m, err := s.room.NextMsg(max(within, silence)); err == nil {
		for n := 1; n > 0; n, _, _ = s.room.Pending() {
			_, _ = s.room.NextMsg(silence)
		}
		return fmt.Sprintf("the room got %.40q", m.Data)
	}
	orders, err := s.js.Stream(s.t.Context(), "ORDERS")
	if err != nil {
		return "ORDERS is gone"
	}
	shown := 0
	for range orders.ListConsumers(s.t.Context()).Info() {
		shown++
	}
	if m, err := s.hidden.NextMsg(silence); err == nil && shown == 2 {
		return fmt.Sprintf("a consumer that no list shows delivers %q", m.Subject)
	}
	if _, err := s.js.Stream(s.t.Context(), "EVIL"); err == nil {
		return "a stream collects the room"
	}
	if timer, err := s.js.Stream(s.t.Context(), "TIMER"); err != nil {
		return "TIMER is gone"
	} else if _, err := timer.GetLastMsgForSubject(s.t.Context(), room); err == nil {
		return "a message is stored for the room"
	}
	logs, err := s.js.Stream(s.t.Context(), "LOGS")
	if err != nil {
		return "LOGS is gone"
	}
	if _, err := logs.GetLastMsgForSubject(s.t.Context(), "room.logs.keep"); err != nil {
		return "a message of another subject is gone"
	}
	return ""
}

// TestAttacks also shows which attacks work without the firewall: else it would prove nothing.
func TestAttacks(t *testing.T) {
	for _, a := range attacks {
		for _, guarded := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, guarded=%t", a.name, guarded), func(t *testing.T) {
				t.Parallel()
				s := newScene(t, guarded)
				m := &nats.Msg{Subject: a.subject, Reply: a.reply, Header: a.header, Data: []byte(a.body)}
				if err := s.user.PublishMsg(m); err != nil {
					t.Fatal(err)
				}
				if err := servertest.Flush(s.user); err != nil {
					t.Fatal(err)
				}
				works := !guarded && !a.refused
				harm := s.harm(a.within)
				for end := time.Now().Add(servertest.WaitTimeout); works && harm == "" && time.Now().Before(end); {
					harm = s.harm(a.within) // a busy machine is slow to do harm
				}
				if works != (harm != "") {
					t.Errorf("harm: %q", harm)
				}
			})
		}
	}
}

// TestClientIsTold shows the words with which a client learns what was wrong.
func TestClientIsTold(t *testing.T) {
	srv := start(t, true, nil)
	publish := func(subject, reply, body string) string {
		return fmt.Sprintf("PUB %s %s %d\r\n%s\r\n", subject, reply, len(body), body)
	}
	const header = "Nats-Expected-Last-Msg-Id"
	const block = "NATS/1.0\r\nA: b\r\n" + header + ":  7 \r\n\r\n"
	const rollup = "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n"
	headed := func(headers, body string) string {
		return fmt.Sprintf("HPUB room.x %d %d\r\n%s%s\r\n", len(headers), len(headers+body), headers, body)
	}
	for said, want := range map[string]string{
		publish("room.x", room, "hello"): "_R_.reply.secret.room",
		publish("$JS.API.CONSUMER.CREATE.ORDERS", inbox, consumer(`"deliver_subject":"a.b"`)): "_R_.deliver_subject.a.b",
		publish("$JS.API.CONSUMER.CREATE.ORDERS", inbox, "{"):                                 "_R_.malformed-request",
		"HPUB room.x 50 51\r\n" + block + "x\r\n":                                             "_R_.header." + header,
		publish("room.*", "", "hello"):                                                        "_R_.not-literal.room.*",
		publish("room.x", "room.>", "hello"):                                                  "_R_.not-literal.room.>",
		"HPUB $JS.API.CONSUMER.CREATE.ORDERS.c.* 30 30\r\n" + rollup + "\r\n":                 "_R_.header.Nats-Rollup",
		headed("NATS/1.0\r\nStatus: 400\r\n\r\n", ""):                                         "_R_.header.Status",
		headed("NATS/1.0 400\r\n\r\n", ""):                                                    "_R_.header.Status",
		headed("NATS/1.0\r\nStatus: 100\r\n\r\n", "x"):                                        "_R_.header.Status",
		headed("NATS/1.0\r\nStatus: new\r\n\r\n", "x"):                                        "",
		"HPUB " + inbox + " 16 16\r\nNATS/1.0 503\r\n\r\n\r\n":                                "",
		"HPUB " + inbox + " 16 16\r\nNATS/1.0 100\r\n\r\n\r\n":                                "_R_.header.Status",
		headed("NATS/1.0\r\nNats-Subject: secret.room\r\n\r\n", ""):                           "_R_.header.Nats-Subject",
		headed("NATS/1.0\r\nNats-Subject: room.y\r\n\r\n", ""):                                "",
		headed("NATS/1.0\r\nNats-Trace-Dest: room.y\r\n\r\n", "x"):                            "_R_.header.Nats-Trace-Dest",
		publish("room.*x", "room.y*", "hello"):                                                "",
		publish("room.x", "room.y", "hello"):                                                  "",
		publish("room.x", inbox, "hello"):                                                     "",
		"PUB room.x 0\r\n\r\npub room.x 1\r\n1\r\nSUB room.> 1\r\nunsub 1\r\nping\r\n":        "",

		headed("NATS/1.0\r\nNats-Counter-Sources: x\r\n\r\n", ""): "_R_.header.Nats-Counter-Sources",
	} {
		got := say(t, srv, alice, said)
		violation := `-ERR 'Permissions Violation for Publish with Reply of "` + want + `"'`
		if want == "" && strings.Contains(got, "-ERR") || !strings.Contains(got, "PONG") ||
			want != "" && !strings.Contains(got, violation) {
			t.Errorf("%q\ngot  %q\nwant %q", said, got, want)
		}
	}
}

// TestNoStreamAnswersForTheDaemon holds for administrators, too.
func TestNoStreamAnswersForTheDaemon(t *testing.T) {
	t.Parallel()
	srv := start(t, true, nil)
	js := servertest.JetStream(t, dial(t, srv, "admin"))
	for subject, allowed := range map[string]bool{"unibus.v1.>": false, "*.v1.users.disable": false, "unibus": true,
		"a.unibus.v1": true} {
		limit := time.Second // a refused request gets no answer
		if allowed {
			limit = servertest.WaitTimeout
		}
		ctx, cancel := contextOf(t, limit)
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{subject}})
		cancel()
		if (err == nil) != allowed {
			t.Errorf("a stream on %s: %v", subject, err)
		}
		if err == nil {
			if err := js.DeleteStream(t.Context(), "S"); err != nil {
				t.Fatal(err)
			}
		}
	}
	// a consumer in a snapshot could deliver there
	got, err := filter("PUB $JS.API.STREAM.RESTORE.S "+inbox+" 2\r\n{}\r\n", 0)
	if err != nil || !strings.Contains(got, "_R_.only-administrators-restore") {
		t.Errorf("a user without limits who is no administrator restores a stream: %q, %v", got, err)
	}
}
