package membershipd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// attackWait is how long a forbidden message has to appear.
const attackWait = 300 * time.Millisecond

// refusalWait is how long a forbidden request has to succeed. The server does not answer it.
const refusalWait = time.Second

// stage is a cluster with a stream that belongs to others, a room, and users who want more than
// they may.
type stage struct {
	*inProcess
	admin *control.Client
	owner *nats.Conn
	js    PatientJetStream
}

func newStage(t *testing.T, change func(*Config)) *stage {
	c := newInProcess(t, change)
	c.startAll()
	s := &stage{inProcess: c, admin: c.api(c.admin, 0)}
	var err error
	if s.owner, err = c.login(c.admin, 0); err != nil {
		t.Fatal(err)
	}
	s.js = NewPatientJetStream(t, s.owner)
	return s
}

// stream makes the stream if it is not there.
func (s *stage) stream(t *testing.T, name string, subjects ...string) {
	t.Helper()
	cfg := jetstream.StreamConfig{Name: name, Subjects: subjects, Replicas: 3, AllowDirect: true}
	if _, err := s.js.CreateStream(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
}

func (s *stage) role(t *testing.T, r access.Role) {
	t.Helper()
	ch := setUp(t, "the role "+r.Name, func() (control.Change, error) {
		return s.admin.PutRole(t.Context(), control.RolePutRequest{Role: r})
	})
	s.wantEverywhere(t, access.Roles, ch)
}

// user adds a user and logs it in at a node.
func (s *stage) user(t *testing.T, name, role string, node int) *nats.Conn {
	t.Helper()
	nc, err := s.login(s.add(t, s.admin, name, role), node)
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

// byHand logs in without a client library, sends text, and returns what the server says until it
// has processed the text.
func (s *stage) byHand(t *testing.T, key nkeys.KeyPair, text string) string {
	t.Helper()
	conn, err := net.Dial("tcp", s.confs[0].ClientListen)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // the server has answered
	r := bufio.NewReader(conn)
	line, err := r.ReadBytes('\n')
	if err != nil {
		t.Fatal(err)
	}
	var info struct {
		Nonce string `json:"nonce"`
	}
	if err := json.Unmarshal(bytes.TrimPrefix(line, []byte("INFO ")), &info); err != nil {
		t.Fatal(err)
	}
	pub, err1 := key.PublicKey()
	sig, err2 := key.Sign([]byte(info.Nonce))
	_, err3 := fmt.Fprintf(conn, "CONNECT {\"nkey\":%q,\"sig\":%q,\"headers\":true,\"protocol\":1}\r\n%sPING\r\n", pub,
		base64.RawURLEncoding.EncodeToString(sig), text)
	if err := errors.Join(err1, err2, err3, conn.SetReadDeadline(time.Now().Add(servertest.WaitTimeout))); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	for line := ""; line != "PONG\r\n" && err == nil; {
		line, err = r.ReadString('\n')
		said.WriteString(line)
	}
	return said.String()
}

// TestAnswersGoToTheAsker holds that no user gets an answer sent where it may not publish itself,
// whoever answers.
func TestAnswersGoToTheAsker(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.role(t, access.Role{Name: "reader", Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}},
		Publish: []string{"svc.>"}})
	s.role(t, access.Role{Name: "worker", Subscribe: []string{"svc.>"}, Publish: []string{"svc.>"}, Respond: true})
	rita, sven := s.user(t, "rita", "reader", 1), s.user(t, "sven", "worker", 2)
	if _, err := micro.AddService(sven, micro.Config{Name: "echo", Version: "1.0.0", Endpoint: &micro.EndpointConfig{
		Subject: "svc.echo", Handler: micro.HandlerFunc(func(r micro.Request) { _ = r.Respond(r.Data()) }),
	}}); err != nil {
		t.Fatal(err)
	}
	self, err := sven.SubscribeSync("svc.self")
	if err != nil {
		t.Fatal(err)
	}
	room, err := s.owner.SubscribeSync("secret.room")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(servertest.Flush(sven), servertest.Flush(s.owner)); err != nil {
		t.Fatal(err)
	}
	const create, remove = "$JS.API.STREAM.CREATE.EVIL", "$JS.API.STREAM.DELETE.ORDERS"
	evil := []byte(`{"name":"EVIL","subjects":["payments.>"],"num_replicas":1}`)
	deliver := []byte(
		`{"stream_name":"ORDERS","config":{"deliver_subject":"secret.room","deliver_policy":"all","ack_policy":"none"}}`)
	for _, a := range []struct {
		who            *nats.Conn
		subject, reply string
		body           []byte
	}{
		{rita, "svc.echo", remove, nil},
		{rita, "svc.echo", create, evil},
		{rita, "svc.echo", "secret.room", nil},
		{sven, "svc.self", "secret.room", nil},
		{sven, "svc.self", create, evil},
		{rita, "unibus.v1.cluster.status", "secret.room", nil},
		{rita, "unibus.v1.users.show", "$KV.config.limits", nil},
		{rita, "$JS.API.STREAM.INFO.ORDERS", "secret.room", nil},
		{rita, "$JS.API.DIRECT.GET.ORDERS.orders.empty", remove, nil},
		{rita, "$JS.API.DIRECT.GET.ORDERS.orders.evil", create, nil},
		{rita, "$JS.API.CONSUMER.CREATE.ORDERS", rita.NewInbox(), deliver},
	} {
		s.stream(t, "ORDERS", "orders.>")
		for subject, body := range map[string][]byte{"orders.empty": nil, "orders.evil": evil} {
			if _, err := s.js.Publish(t.Context(), subject, body); err != nil {
				t.Fatal(err)
			}
		}
		what := fmt.Sprintf("%s, reply %s", a.subject, a.reply)
		if err := errors.Join(a.who.PublishMsg(&nats.Msg{Subject: a.subject, Reply: a.reply, Data: a.body}),
			servertest.Flush(a.who)); err != nil {
			t.Fatal(err)
		}
		if m, err := self.NextMsg(attackWait); err == nil { // sven answers itself, and may use the reply that it chose
			if err := errors.Join(sven.Publish(m.Reply, a.body), servertest.Flush(sven)); err != nil {
				t.Fatal(err)
			}
		}
		if m, err := room.NextMsg(attackWait); err == nil {
			t.Errorf("%s: the room gets %.60q", what, m.Data)
		}
		if _, err := s.js.Stream(t.Context(), "ORDERS"); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if err := s.js.DeleteStream(t.Context(), "EVIL"); err == nil {
			t.Errorf("%s: there is a stream that collects payments", what)
		}
	}
	if m, err := rita.Request("svc.echo", []byte("hello"), servertest.WaitTimeout); err != nil ||
		string(m.Data) != "hello" {
		t.Errorf("an honest request: %v", err)
	}
	s.storeTrace(t, s.add(t, s.admin, "tina", "reader"))
	if m, err := room.NextMsg(attackWait); err == nil {
		t.Errorf("a stored message is traced in the room: %.60q", m.Data)
	}
}

// storeTrace stores a message that asks for a trace in the room. nats-server only looks for that in
// headers that begin with "NATS/1.0\r\n", and JetStream makes them begin so. Every node is asked to
// deliver the message, because it is traced on its way between nodes.
func (s *stage) storeTrace(t *testing.T, key nkeys.KeyPair) {
	t.Helper()
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "LOGS", Subjects: []string{"svc.logs.*"},
		AllowDirect: true}); err != nil {
		t.Fatal(err)
	}
	const headers = "NATS/1.0 200\r\nNats-Trace-Dest: secret.room\r\n\r\n"
	s.byHand(t, key, fmt.Sprintf("HPUB svc.logs.1 %d %d\r\n%s\r\n", len(headers), len(headers), headers))
	if _, err := s.js.Publish(t.Context(), "svc.logs.2", nil); err != nil {
		t.Fatal(err)
	}
	for node := range s.confs {
		nc, err := s.login(s.inProcess.admin, node)
		if err != nil {
			t.Fatal(err)
		}
		servertest.RetryUntil(t, "the stream answers", func(ctx context.Context) bool {
			_, err := nc.RequestWithContext(ctx, "$JS.API.DIRECT.GET.LOGS.svc.logs.1", nil)
			return err == nil
		})
	}
}

// TestControlAPICannotBeFaked holds that neither a stream nor a subscriber in the users' account
// gets between a client and the control API, whatever its owner may do, and that no client can
// pretend to be another user.
func TestControlAPICannotBeFaked(t *testing.T) {
	t.Parallel()
	for _, enforce := range []bool{true, false} {
		t.Run(fmt.Sprintf("enforce %t", enforce), func(t *testing.T) {
			t.Parallel()
			s := newStage(t, func(c *Config) { c.Enforce = enforce })
			s.wantEnforced(t, enforce)
			s.wantRequestsHidden(t)
			s.forgeCaller(t)
		})
	}
}

// wantRequestsHidden holds that an administrator cannot read what others ask the control API.
func (s *stage) wantRequestsHidden(t *testing.T) {
	t.Helper()
	for _, subject := range []string{"unibus.v1.>", "unibus.v1.users.disable"} {
		ctx, cancel := context.WithTimeout(t.Context(), refusalWait)
		_, err := s.js.CreateStream(ctx, jetstream.StreamConfig{Name: "EVIL", Subjects: []string{subject}})
		cancel()
		if err == nil {
			t.Errorf("there is a stream on %s", subject)
		}
	}
	all, err := s.owner.SubscribeSync(">")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.owner.SubscribeSync("unibus.v1.users.disable"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(servertest.Flush(s.owner), s.owner.LastError()); !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("a subscription to requests: %v", err)
	}
	if _, err := s.admin.Status(t.Context()); err != nil {
		t.Fatal(err)
	}
	for m, err := all.NextMsg(attackWait); err == nil; m, err = all.NextMsg(attackWait) {
		if access.Covers(access.ControlAPI, m.Subject) {
			t.Errorf("a client sees the request %s", m.Subject)
		}
	}
}

// forgeCaller asks for an administrator's record. The embedded server adds the header that names
// the caller at the end. The request has headers that hide it from a client library.
func (s *stage) forgeCaller(t *testing.T) {
	t.Helper()
	rita := s.add(t, s.admin, "rita", access.RoleMember)
	s.add(t, s.admin, "otto", access.RoleMember)
	ritaKey, err1 := rita.PublicKey()
	adminKey, err2 := s.inProcess.admin.PublicKey()
	answers, err3 := s.owner.SubscribeSync("_INBOX_" + ritaKey + ".forged")
	if err := errors.Join(err1, err2, err3, servertest.Flush(s.owner)); err != nil {
		t.Fatal(err)
	}
	forged := `{"acc":"BUS","kind":"Client","user":"` + adminKey + `"}`
	const body = `{"name":"otto"}`
	for _, headers := range []string{
		"NATS/1.0\r\nnats-request-info: " + forged + "\r\n\r\n\r\n",
		"NATS/1.0\r\nA: b\nNats-Request-Info: " + forged + "\n\n\r\n",
		"NATS/1.0\r\nA: b\nNats-Request-Info: " + forged + "\n\r\n\r\n",
	} {
		s.byHand(t, rita, fmt.Sprintf("HPUB %s _INBOX_%s.forged %d %d\r\n%s%s\r\n", control.SubjectUsersShow, ritaKey,
			len(headers), len(headers)+len(body), headers, body))
		if m, err := answers.NextMsg(attackWait); err == nil && m.Header.Get(micro.ErrorCodeHeader) == "" {
			t.Errorf("%q: the control API takes a member for an administrator: %s", headers, m.Data)
		}
	}
	s.republish(t, rita, forged)
}

// republish has a stream repeat a forged request. Without --enforce, every user may create one.
func (s *stage) republish(t *testing.T, rita nkeys.KeyPair, forged string) {
	t.Helper()
	nc, err := s.login(rita, 0)
	if err != nil {
		t.Fatal(err)
	}
	js := NewPatientJetStream(t, nc)
	ctx, cancel := context.WithTimeout(t.Context(), refusalWait)
	defer cancel()
	if _, err := js.JetStream.CreateStream(ctx, jetstream.StreamConfig{Name: "TRICK", Subjects: []string{"trick"},
		RePublish: &jetstream.RePublish{Source: "trick", Destination: control.SubjectUsersDisable}}); err != nil {
		return
	}
	const body = `{"name":"otto"}`
	headers := "NATS/1.0\r\nnats-request-info: " + forged + "\r\n\r\n\r\n"
	s.byHand(t, rita, fmt.Sprintf("HPUB trick %d %d\r\n%s%s\r\n", len(headers), len(headers)+len(body), headers, body))
	if _, err := js.Publish(t.Context(), "trick", []byte(body)); err != nil {
		t.Fatal(err)
	}
	<-time.After(attackWait)
	if u, err := s.admin.User(t.Context(), "otto"); err != nil || u.Disabled {
		t.Errorf("a member disables others with a stream: %v", err)
	}
}

// TestRevokedReaderGetsNothing: consumers and requests that a user has left behind deliver nothing
// once the right to read the stream is taken away, however fast the user is back.
func TestRevokedReaderGetsNothing(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	s.role(t, access.Role{Name: "reader", Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}}})
	if _, err := s.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "work",
		Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	key := s.add(t, s.admin, "rita", "reader")
	inbox := access.InboxByName("rita")
	var pushed, pulled atomic.Int64
	rita, err := s.login(key, 1, nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond),
		nats.ReconnectJitter(0, 0), func(o *nats.Options) error {
			o.AllowReconnect = true
			return nil
		})
	if err != nil {
		t.Fatal(err)
	}
	for subject, heard := range map[string]*atomic.Int64{".push": &pushed, ".pull": &pulled} {
		if _, err := rita.Subscribe(inbox+subject, func(m *nats.Msg) {
			if m.Subject == "orders.1" { // else it is a status
				heard.Add(1)
			}
		}); err != nil {
			t.Fatal(err)
		}
	}
	left := `{"durable_name":"left","deliver_subject":"` + inbox + `.push","ack_policy":"none","num_replicas":3}`
	for subject, body := range map[string]string{
		"$JS.API.CONSUMER.DURABLE.CREATE.ORDERS.left": `{"stream_name":"ORDERS","config":` + left + `}`,
		"$JS.API.CONSUMER.MSG.NEXT.ORDERS.work":       `{"batch":1000000}`,
	} {
		if err := errors.Join(rita.PublishRequest(subject, inbox+".pull", []byte(body)), servertest.Flush(rita)); err != nil {
			t.Fatal(err)
		}
	}
	publish := func() {
		t.Helper()
		if _, err := s.js.Publish(t.Context(), "orders.1", []byte("for readers")); err != nil {
			t.Fatal(err)
		}
	}
	publish()
	untilTrue(t, "the consumers deliver", func() bool { return pushed.Load() == 1 && pulled.Load() == 1 })
	ch, err := s.admin.SetUserRole(t.Context(), "rita", access.RoleMember)
	if err != nil {
		t.Fatal(err)
	}
	pushed.Store(0)
	pulled.Store(0)
	s.wantEverywhere(t, access.Users, ch)
	untilTrue(t, "rita is back", func() bool { return rita.Stats().Reconnects > 0 && rita.IsConnected() })
	for range 20 {
		publish()
	}
	if err := servertest.Flush(rita); err != nil {
		t.Fatal(err)
	}
	<-time.After(attackWait)
	if pushed.Load()+pulled.Load() > 0 {
		t.Errorf("a former reader gets %d messages pushed, and %d that it asked for before", pushed.Load(),
			pulled.Load())
	}
}

// TestDenyHoldsForStreams: a role's deny wins over its access to a stream that has stored the
// subject.
func TestDenyHoldsForStreams(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	s.role(t, access.Role{Name: "reader", Deny: []string{"orders.secret"},
		Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}}})
	for _, subject := range []string{"orders.secret", "orders.1"} {
		if _, err := s.js.Publish(t.Context(), subject, []byte(subject)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := s.js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "all"}); err != nil {
		t.Fatal(err)
	}
	js := NewPatientJetStream(t, s.user(t, "rita", "reader", 1))
	orders, err := js.Stream(t.Context(), "ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	within := func(f func(ctx context.Context) error) error {
		ctx, cancel := context.WithTimeout(t.Context(), refusalWait)
		defer cancel()
		return f(ctx)
	}
	var reads sync.WaitGroup // each waits for an answer that does not come
	for what, read := range map[string]func(ctx context.Context) error{
		"by number": func(ctx context.Context) error { _, err := orders.GetMsg(ctx, 1); return err },
		"by subject": func(ctx context.Context) error {
			_, err := orders.GetLastMsgForSubject(ctx, "orders.secret")
			return err
		},
		"by wildcard": func(ctx context.Context) error {
			_, err := orders.GetLastMsgForSubject(ctx, "orders.*")
			return err
		},
		"with a consumer": func(ctx context.Context) error {
			_, err := orders.CreateConsumer(ctx, jetstream.ConsumerConfig{})
			return err
		},
		"with another's consumer": func(ctx context.Context) error {
			c, err := orders.Consumer(ctx, "all")
			if err != nil {
				return err
			}
			_, err = c.Next(jetstream.FetchMaxWait(refusalWait))
			return err
		},
	} {
		reads.Go(func() {
			if err := within(read); err == nil {
				t.Errorf("a denied subject is read %s", what)
			}
		})
	}
	reads.Wait()
	_, err = insist(t.Context(), func(ctx context.Context) (*jetstream.RawStreamMsg, error) {
		return orders.GetLastMsgForSubject(ctx, "orders.1")
	})
	if err != nil {
		t.Error("read another subject:", err)
	}
	c, err := js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{FilterSubject: "orders.1"})
	if err != nil {
		t.Fatal("a consumer of another subject:", err)
	}
	if m := NextMessage(t, c); m.Subject() != "orders.1" {
		t.Errorf("fetched %s", m.Subject())
	}
}

// TestNoOtherListeners: clients have no way to the server but through the firewall.
func TestNoOtherListeners(t *testing.T) {
	c := newInProcess(t, nil)
	o, err := serverOptions(c.confs[0], 3, "secret", nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, port := range map[string]int{
		"websocket": o.Websocket.Port, "MQTT": o.MQTT.Port, "leaf nodes": o.LeafNode.Port, "gateways": o.Gateway.Port,
	} {
		if port != 0 {
			t.Errorf("%s listen on port %d", name, port)
		}
	}
	if o.NoAuthUser != "" || o.ProxyProtocol {
		t.Error("clients get in without a key, or with another address")
	}
}
