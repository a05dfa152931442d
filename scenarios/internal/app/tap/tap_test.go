package tap_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/pki"
)

const bound = time.Minute // far more than anything takes

// tapped is a server behind a tap.
type tapped struct {
	*testing.T
	ctx    context.Context
	server *server.Server
	tap    *tap.Tap
	in     *tap.Instance
	rec    *history.Recorder
	file   bytes.Buffer
	url    string
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (s *tapped) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func start(t *testing.T, o *server.Options, opts tap.Options) *tapped {
	t.Helper()
	o.Host, o.Port, o.HTTPPort, o.NoSigs, o.StoreDir = "127.0.0.1", -1, -1, true, t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	t.Cleanup(cancel)
	s := &tapped{T: t, ctx: ctx, server: must(server.NewServer(o))}
	s.server.Start()
	t.Cleanup(s.server.Shutdown)
	if !s.server.ReadyForConnections(bound) {
		t.Fatal("the server does not start")
	}
	s.rec = must(history.NewRecorder(&s.file))
	opts.Recorder = s.rec
	s.tap = must(tap.New(opts))
	t.Cleanup(s.tap.Close)
	node := tap.Node{Name: "n1", Addr: s.server.Addr().String(), Monitor: "http://" + s.server.MonitorAddr().String()}
	s.in = must(s.tap.Instance("shop", func() []tap.Node { return []tap.Node{node} }))
	s.url = must(s.in.URL())
	return s
}

func (s *tapped) connect(url string, opts ...nats.Option) *nats.Conn {
	nc := must(nats.Connect(url, append(opts, nats.Timeout(bound), nats.NoReconnect())...))
	s.Cleanup(nc.Close)
	return nc
}

// nth waits for a record of a kind, counted from 1.
func (s *tapped) nth(n int, kind history.TrafficKind) *history.Traffic {
	s.Helper()
	var all []*history.Traffic
	await.Until(s.ctx, time.Millisecond, func() bool {
		s.rec.Last(func(h *history.History) {
			all = slices.DeleteFunc(slices.Clone(h.Traffic), func(x *history.Traffic) bool { return x.Kind != kind })
		})
		return len(all) >= n
	})
	s.ok(s.ctx.Err())
	return all[n-1]
}

// withOrders has a stream with one message, which came through the tap.
func withOrders(t *testing.T) (s *tapped, js jetstream.JetStream, direct jetstream.Stream) {
	s = start(t, &server.Options{JetStream: true}, tap.Options{})
	direct = must(must(jetstream.New(s.connect(s.server.ClientURL()))).CreateStream(s.ctx,
		jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"}}))
	js = must(jetstream.New(s.connect(s.url)))
	must(js.Publish(s.ctx, "orders.1", nil))
	return s, js, direct
}

func TestMessagesPassAndSecretsAreNotRecorded(t *testing.T) {
	s := start(t, &server.Options{Username: "u", Password: "secret"}, tap.Options{Rules: []history.Rule{
		{Each: "a.*", LeadsTo: "b", By: "order.id"}, {Each: "a.*", LeadsTo: "b", By: "header order"},
		{Each: "b", LeadsTo: "a.*", By: "none", As: "token 2"}}})
	if _, err := nats.Connect(s.url, nats.Timeout(bound)); !errors.Is(err, nats.ErrAuthorization) ||
		s.nth(1, history.AppDial).Text != "Authorization Violation" {
		t.Errorf("a login without a password: %v", err)
	}
	nc := s.connect(s.url, nats.UserInfo("u", "secret"))
	must(nc.Subscribe("a.*", func(m *nats.Msg) { _ = m.Respond(m.Data) }))
	data := []byte(`{"order": {"id": 17},` + strings.Repeat("\r\n", 300_000) + `"card": "secret"}`)
	m := &nats.Msg{Subject: "a.x", Data: data, Header: nats.Header{"Order": {"18"}, "Authorization": {"secret"}}}
	if !bytes.Equal(must(nc.RequestMsg(m, bound)).Data, data) {
		t.Error("the payload has changed")
	}
	sent, got := s.nth(1, history.AppPublish), s.nth(1, history.AppDeliver)
	if keys := fmt.Sprint(got.Keys); keys != "[{order.id 17} {header order 18} {token 2 x}]" ||
		got.Digest != sent.Digest || sent.Outcome != history.OK || s.nth(1, history.AppRespond).Since != got.At {
		t.Errorf("sent %+v\ngot %+v", sent, got)
	}
	s.ok(s.rec.Close())
	if strings.Contains(s.file.String(), "secret") || len(must(history.Read(&s.file)).Traffic) == 0 {
		t.Error("the record has a secret, or no traffic")
	}
}

func TestClientsLearnOnlyThePortsOfTheTap(t *testing.T) {
	s := start(t, &server.Options{Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: -1}}, tap.Options{})
	if known := s.connect(s.url).Servers(); !slices.Equal(known, []string{s.url}) {
		t.Errorf("the client knows %v", known)
	}
}

func TestTLS(t *testing.T) {
	ca := must(pki.NewAuthority("test"))
	config := must(tap.TLS(cluster.Trust{Client: cluster.Authority{Cert: ca.PEM(), Key: must(ca.KeyPEM())},
		ClientRoots: ca.PEM()}, "127.0.0.1"))
	for _, first := range []bool{false, true} {
		s := start(t, &server.Options{TLSConfig: config, TLSTimeout: bound.Seconds()},
			tap.Options{TLS: config, TLSFirst: first})
		nc := s.connect(s.url, nats.Secure(&tls.Config{RootCAs: ca.Pool()}),
			func(o *nats.Options) error { o.TLSHandshakeFirst = first; return nil })
		if _, err := nc.Request("a", nil, bound); !errors.Is(err, nats.ErrNoResponders) ||
			s.nth(1, history.AppPublish).Outcome != history.Failed {
			t.Errorf("handshake first %v: %v", first, err)
		}
	}
}

func TestClientsKeepTheirAuthorityAndTheirUser(t *testing.T) {
	tests, theirs := must(pki.NewAuthority("test")), must(pki.NewAuthority("theirs"))
	config := must(tap.TLS(cluster.Trust{Client: cluster.Authority{Cert: tests.PEM(), Key: must(tests.KeyPEM())},
		ClientRoots: tests.PEM()}, "127.0.0.1"))
	issue := func(name string, usage pki.Usage) []tls.Certificate {
		pair := must(theirs.Issue(pki.Request{Name: name, Usage: usage, Hosts: []string{"127.0.0.1"}}))
		return []tls.Certificate{must(tls.X509KeyPair(pair.Cert, pair.Key))}
	}
	s := start(t, &server.Options{TLSConfig: config, TLSTimeout: bound.Seconds(), AuthTimeout: bound.Seconds(),
		Users: []*server.User{{Username: "CN=orders", Password: "a"}, {Username: "CN=bills", Password: "b"}}},
		tap.Options{Host: "127.0.0.1", TLS: config, UserCerts: issue("nats", pki.Server), UserCAs: theirs.Pool(),
			Users: []tap.User{{User: "CN=orders", Password: "a"}, {User: "CN=bills", Password: "b"}}})
	as := func(name string) nats.Option {
		return nats.Secure(&tls.Config{RootCAs: theirs.Pool(), Certificates: issue(name, pki.Client)})
	}
	s.connect(s.url, as("bills"))
	if got := must(s.server.Connz(&server.ConnzOptions{Username: true})).Conns[0].AuthorizedUser; got != "CN=bills" {
		t.Errorf("it is logged in as %q", got)
	}
	if _, err := nats.Connect(s.url, as("stranger"), nats.Timeout(bound)); !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("a certificate without a user: %v", err)
	}
}

func TestFaultsAtPublishes(t *testing.T) {
	for fault, next := range map[string]uint64{tap.DropPublish: 2, tap.DropPublishAck: 3} {
		s, js, _ := withOrders(t)
		hits := s.tap.ArmFault(s.ctx, fault, s.in)
		must(js.PublishAsync("orders.2", nil))
		<-hits
		if ack := <-must(js.PublishAsync("orders.3", nil)).Ok(); ack.Sequence != next || js.PublishAsyncPending() != 1 ||
			s.nth(2, history.AppPublish).Fault != fault {
			t.Errorf("%s: the next one is #%d, and %d wait", fault, ack.Sequence, js.PublishAsyncPending())
		}
	}
}

func TestDropOnNewWorkSparesTheResultOfARedelivery(t *testing.T) {
	s, js, _ := withOrders(t)
	c := must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckWait: time.Hour}))
	s.ok(must(c.Next()).Nak())
	redelivered := must(c.Next())
	hits := s.tap.ArmFaultOnNewWork(s.ctx, tap.DropPublish, s.in)
	must(js.PublishAsync("orders.2", nil))
	s.ok(redelivered.Ack())
	must(js.PublishAsync("orders.3", nil))
	if hit := <-hits; !strings.Contains(hit.Text, "orders.3") {
		t.Errorf("want a hit on orders.3, got %q", hit.Text)
	}
}

func TestAckAfterADropOnNewWorkReachesTheServer(t *testing.T) {
	s, js, _ := withOrders(t)
	must(js.Publish(s.ctx, "orders.2", nil))
	c := must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckWait: time.Hour}))
	first := must(c.Next())
	dropped := s.tap.ArmFaultOnNewWork(s.ctx, tap.DropPublish, s.in)
	must(js.PublishAsync("orders.3", nil))
	<-dropped
	hits := s.tap.ArmFault(s.ctx, tap.DeliverTwice, s.in)
	s.ok(first.Ack())
	s.ok(must(c.Next()).Ack())
	if hit := <-hits; !strings.Contains(hit.Text, "ORDERS #2") {
		t.Errorf("want a hit on the ack of #2, got %q", hit.Text)
	}
}

func TestNothingPassesAfterAKillAtAPublish(t *testing.T) {
	s, js, direct := withOrders(t)
	hits := s.tap.ArmFault(s.ctx, tap.KillAtPublish, s.in)
	must(js.PublishAsync("orders.2", nil))
	_ = js.Conn().Publish("orders.3", nil) // the connection may be cut already
	<-hits
	s.in.Restore(tap.KillAtPublish)
	await.Until(s.ctx, time.Millisecond, func() bool { return s.server.NumClients() == 1 })
	if stored, x := must(direct.Info(s.ctx)).State.Msgs, s.nth(2, history.AppPublish); stored != 1 ||
		x.Outcome != history.Failed {
		t.Errorf("%d messages are stored after %+v", stored, x)
	}
}

func TestFaultsAtAcks(t *testing.T) {
	for fault, unacked := range map[string]int{tap.DeliverTwice: 1, tap.CutBeforeAck: 1, tap.KillAfterAck: 0} {
		s, js, direct := withOrders(t)
		c := must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckWait: time.Hour}))
		hits := s.tap.ArmFault(s.ctx, fault, s.in)
		s.ok(must(c.Next()).Ack())
		_ = js.Conn().Publish("orders.2", nil) // it must not pass a cut
		<-hits
		if fault == tap.DeliverTwice {
			if must(c.Fetch(2)); max(s.nth(2, history.AppDeliver).Count, s.nth(3, history.AppDeliver).Count) != 2 {
				t.Error("no message came again")
			}
			continue
		}
		s.in.Restore(fault)
		await.Until(s.ctx, time.Millisecond, func() bool {
			return s.server.NumClients() == 1 && must(direct.Consumer(s.ctx, "billing")).CachedInfo().NumAckPending == unacked
		})
		if stored := must(direct.Info(s.ctx)).State.Msgs; stored != 1 || s.nth(1, history.AppDisconnect).Fault != fault ||
			s.nth(1, history.AppConsumer).State.AckWait != int64(time.Hour) {
			t.Errorf("%s: %d messages are stored", fault, stored)
		}
	}
}

func TestOnlyAStopEndsAReader(t *testing.T) {
	s, js, _ := withOrders(t)
	consumer := func(name string) jetstream.Consumer {
		return must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Name: name, InactiveThreshold: bound}))
	}
	must(consumer("full-batch").Next())
	for m := range must(consumer("short-batch").FetchNoWait(5)).Messages() {
		s.ok(m.Ack())
	}
	messages := must(consumer("pull").Messages(jetstream.PullExpiry(bound)))
	must(messages.Next())
	messages.Stop()
	first := s.nth(1, history.AppUnsubscribe)
	s.ok(must(must(js.Conn().JetStream()).SubscribeSync("orders.*", nats.ConsumerName("push"))).Unsubscribe())
	if second := s.nth(2, history.AppUnsubscribe); first.Consumer != "pull" || second.Consumer != "push" {
		t.Errorf("it has stopped %q and %q", first.Consumer, second.Consumer)
	}
}

// reader reads streams around the tap.
func (s *tapped) reader() tap.Reader {
	js := must(jetstream.New(s.connect(s.server.ClientURL())))
	return tap.Reader{JS: js, Messages: func(ctx context.Context, name string) (all []jetstream.RawStreamMsg, _ error) {
		stream := must(js.Stream(ctx, name))
		for seq := range stream.CachedInfo().State.LastSeq {
			if m, err := stream.GetMsg(ctx, seq+1); err == nil {
				all = append(all, *m)
			}
		}
		return all, nil
	}}
}

func TestReadBackFindsWhatGotNoAck(t *testing.T) {
	s, js, direct := withOrders(t)
	s.ok(js.Conn().PublishMsg(&nats.Msg{Subject: "orders.2", Header: nats.Header{"a": {"1"}, "B": {"2", "3"}}}))
	must(js.Publish(s.ctx, "orders.3", nil))
	reader := s.reader()
	must(s.tap.ReadBack(s.ctx, reader))
	s.ok(direct.DeleteMsg(s.ctx, 1))
	must(s.tap.ReadBack(s.ctx, reader))
	if x := s.nth(1, history.AppStored); x.Seq != 2 || x.Digest != s.nth(2, history.AppPublish).Digest ||
		!s.nth(1, history.AppStream).State.Whole || s.nth(2, history.AppStream).State.Whole {
		t.Errorf("read back %+v", x)
	}
}

func TestReadBackFindsCausesThatBypassedTheTap(t *testing.T) {
	s, js, _ := withOrders(t)
	s.ok(s.tap.AddRule(history.Rule{Each: "orders.*", LeadsTo: "bills.*", By: "token 2"}))
	must(js.Publish(s.ctx, "orders.2", nil))
	reader := s.reader()
	must(reader.JS.Publish(s.ctx, "orders.3", nil))
	must(s.tap.ReadBack(s.ctx, reader))
	if x := s.nth(1, history.AppStored); x.Seq != 3 || len(x.Keys) != 1 || x.Keys[0].Value != "3" {
		t.Errorf("read back %+v", x)
	}
}

func TestOnlyTheApplicationsOwnRemovalsAreExcused(t *testing.T) {
	s, js, direct := withOrders(t)
	for _, subject := range []string{"orders.2", "orders.3", "orders.4", "orders.5", "orders.6"} {
		must(js.Publish(s.ctx, subject, nil))
	}
	own := must(js.Stream(s.ctx, "ORDERS"))
	config := own.CachedInfo().Config
	for _, config.MaxMsgs = range []int64{5, 100} {
		must(js.UpdateStream(s.ctx, config))
	}
	s.ok(errors.Join(own.DeleteMsg(s.ctx, 3), own.Purge(s.ctx, jetstream.WithPurgeSubject("orders.4"))))
	s.wantOnlyLoss(direct, 5)
}

func TestMessagesOfADriverAreReadBack(t *testing.T) {
	s, js, direct := withOrders(t)
	driver := must(jetstream.New(s.connect(s.server.ClientURL())))
	for _, header := range []nats.Header{nil, {"a": {"1", "2"}}} {
		m, began := &nats.Msg{Subject: "orders.2", Header: header, Data: []byte("work")}, s.rec.Now()
		s.tap.RecordDriverPublish(began, m, must(driver.PublishMsg(s.ctx, m)))
		must(js.PublishMsg(s.ctx, m))
	}
	driven, tapped := s.nth(2, history.AppDriven), s.nth(3, history.AppPublish)
	if driven.Bytes != tapped.Bytes || driven.Digest != tapped.Digest {
		t.Errorf("the same message is recorded as\n%+v and\n%+v", driven, tapped)
	}
	s.wantOnlyLoss(direct, driven.Seq)
}

// wantOnlyLoss wants ORDERS to be intact, until one message is deleted behind the tap.
func (s *tapped) wantOnlyLoss(direct jetstream.Stream, seq uint64) {
	s.Helper()
	judge := func() check.Result {
		h := must(s.tap.ReadBack(s.ctx, s.reader()))
		s.rec.Last(func(all *history.History) { h.Traffic = all.Traffic })
		return check.Judge(check.StreamAccounting{Target: "ORDERS", AsConfigured: true}, h)
	}
	if r := judge(); r.Verdict != check.Pass {
		s.Error(r.Reason, r.Witnesses)
	}
	s.ok(direct.DeleteMsg(s.ctx, seq))
	if r := judge(); r.Code != check.CodeAckedMissing || len(r.Witnesses) != 1 {
		s.Error(r.Reason, r.Witnesses)
	}
}

func TestClientThatDoesNotReadIsASlowConsumer(t *testing.T) {
	s := start(t, &server.Options{MaxPending: 1 << 20, MaxPayload: 1 << 20, WriteDeadline: time.Second}, tap.Options{})
	raw := must(net.Dial("tcp", strings.TrimPrefix(s.url, "nats://")))
	defer func() { _ = raw.Close() }()
	must(raw.Write([]byte("connect{}\r\nsub\ta  1\r\n")))
	for nc := s.connect(s.server.ClientURL()); s.server.NumSlowConsumers() == 0; s.ok(s.ctx.Err()) {
		s.ok(nc.Publish("a", make([]byte, 1<<16)))
	}
	x := s.nth(1, history.AppError)
	if x.By == history.ByHarness {
		x = s.nth(2, history.AppError)
	}
	if !strings.HasPrefix(x.Text, "Slow Consumer") {
		t.Errorf("recorded %+v", x)
	}
}
