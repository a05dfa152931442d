package membershipd

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
	"github.com/unibus/unibus/sut/membershipd/mirror"
	"github.com/unibus/unibus/sut/pki"
)

// siteServer is a server with the daemon's accounts, users and firewall, but without a cluster.
type siteServer struct {
	srv      *server.Server
	cache    *users.Cache
	revision uint64
	conn     *nats.Conn // of an administrator
	js       jetstream.JetStream
}

// twoSites are the server "west", and "east", which mirrors its stream ORDERS. Both ask everybody for
// a certificate.
type twoSites struct {
	files      certs.Files
	leafnodes  string // where west listens
	key        string // public key of the user "east" there
	admin      nkeys.KeyPair
	keys       *users.StaticKeys
	west, east *siteServer
}

// TestSecondSite follows a stream from one site to another, tries to reach more than the stream, and
// lets the mirror take the place of the stream when the first site is gone.
func TestSecondSite(t *testing.T) {
	t.Parallel()
	s := newTwoSites(t)
	s.mirrorOrders(t)
	s.publish(t, 100)
	s.wantCopies(t, 100)
	t.Run("apart", s.testApart)
	t.Run("only sites", s.testOnlySites)
	t.Run("another site", s.testAnotherSite)
	t.Run("disabled", s.testDisabled)
	t.Run("list", s.testList)
	t.Run("promote", s.testPromote)
}

func newTwoSites(t *testing.T) *twoSites {
	s, dir := &twoSites{}, t.TempDir()
	ca := newAuthority(t, "clients")
	pair, err := ca.Issue(pki.Request{Name: "n", Hosts: []string{"127.0.0.1"}, Usage: pki.Both})
	if err != nil {
		t.Fatal(err)
	}
	s.files = certs.Files{TLSCert: putFile(t, filepath.Join(dir, "crt"), string(pair.Cert), 0o600),
		TLSKey:        putFile(t, filepath.Join(dir, "key"), string(pair.Key), 0o600),
		TLSCA:         putFile(t, filepath.Join(dir, "ca"), string(ca.PEM()), 0o600),
		TLSClientAuth: certs.ClientAuthVerify}
	var public string
	s.admin, public = userKey(t)
	if s.keys, err = users.ReadStaticKeys(putFile(t, filepath.Join(dir, "static"), public+" admin\n", 0o600)); err != nil {
		t.Fatal(err)
	}
	s.leafnodes = freePort(t)
	s.west = s.start(t, "west", Sites{LeafnodeListen: s.leafnodes})
	key, public := userKey(t)
	s.key = public
	s.west.user(t, "east", s.key, access.RoleSite, false)
	s.east = s.start(t, "east", s.remote(t, key))
	return s
}

func freePort(t *testing.T) string {
	t.Helper()
	p, err := loopback.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Release() })
	return p.Addr
}

// remote connects to west as the owner of a key.
func (s *twoSites) remote(t *testing.T, key nkeys.KeyPair) Sites {
	t.Helper()
	seed, err := key.Seed()
	if err != nil {
		t.Fatal(err)
	}
	return Sites{LeafnodeRemotes: []string{s.leafnodes}, LeafnodeCA: s.files.TLSCA,
		LeafnodeNkeyFile: putFile(t, filepath.Join(t.TempDir(), "nk"), string(seed), 0o600)}
}

func (s *twoSites) start(t *testing.T, name string, sites Sites) *siteServer {
	t.Helper()
	c := DefaultConfig()
	c.Name, c.ClusterName, c.DataDir, c.Files, c.Sites = name, name, t.TempDir(), s.files, sites
	c.ClientListen = freePort(t)
	log := slog.New(slog.DiscardHandler)
	set, err := certs.New(c.Files, nil, log)
	if err != nil {
		t.Fatal(err)
	}
	o, err := serverOptions(c, 1, "", set)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.connectSites(o, set); err != nil {
		t.Fatal(err)
	}
	o.Cluster, o.NoLog, o.LeafNode.ReconnectInterval = server.ClusterOpts{}, true, 20*time.Millisecond
	n := &siteServer{cache: loadedCache(t, name, log)}
	auth := users.NewIdentities("", s.keys, n.cache).Authenticator(log, func(bool) {})
	o.CustomClientAuthentication = auth
	if n.srv, err = server.NewServer(o); err != nil {
		t.Fatal(err)
	}
	address := net.JoinHostPort(o.Host, strconv.Itoa(o.Port))
	wall := firewall.Options{Address: address, TLS: set.Of(certs.Clients).TLSConfig(),
		Fail: func(err error) { t.Error(err) }}
	if err := wall.Install(n.srv); err != nil {
		t.Fatal(err)
	}
	auth.Use(n.srv)
	n.cache.Use((&embedded.Server{NATS: n.srv}).Clients())
	n.srv.Start()
	t.Cleanup(n.stop)
	if !n.srv.ReadyForConnections(servertest.WaitTimeout) {
		t.Fatal("the server does not start")
	}
	if n.conn, err = servertest.Dial("nats://"+address, as(t, s.admin), nats.RootCAs(s.files.TLSCA),
		nats.ClientCert(s.files.TLSCert, s.files.TLSKey), nats.NoReconnect()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.conn.Close)
	n.js = servertest.JetStream(t, n.conn)
	return n
}

// loadedCache starts from an empty copy on disk. Without a copy it would admit no user before it has
// read the buckets, and these servers have none.
func loadedCache(t *testing.T, node string, log *slog.Logger) *users.Cache {
	t.Helper()
	dir := t.TempDir()
	disk := access.NewStore(dir)
	defer disk.Close()
	cache := users.New(users.Config{Node: node, Dir: dir, Enforce: true}, log)
	if err := errors.Join(disk.Save(access.NewIndex(), access.Lineage{}), cache.Load("")); err != nil {
		t.Fatal(err)
	}
	return cache
}

func as(t *testing.T, key nkeys.KeyPair) nats.Option {
	t.Helper()
	return nats.Nkey(public(t, key), key.Sign)
}

func (n *siteServer) stop() {
	n.srv.Shutdown()
	n.srv.WaitForShutdown()
}

// user adds or changes a user.
func (n *siteServer) user(t *testing.T, name, key, role string, disabled bool) {
	t.Helper()
	value, err := json.Marshal(access.User{Schema: access.Schema, Name: name, Key: key, Role: role, Disabled: disabled})
	if err != nil {
		t.Fatal(err)
	}
	n.revision++
	n.cache.Apply([]access.Record{{Bucket: access.Users, Key: name, Revision: n.revision, Value: value}})
}

// mirrorOrders does what "membershipd mirror add" does.
func (s *twoSites) mirrorOrders(t *testing.T) {
	t.Helper()
	if _, err := s.west.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.*"},
		MaxMsgs: 1000, AllowRollup: true, Metadata: map[string]string{"team": "a"}}); err != nil {
		t.Fatal(err)
	}
	config, err := mirror.Prepare(t.Context(), s.west.js, "west", "ORDERS", "east")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.east.js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
}

func (s *twoSites) publish(t *testing.T, n int) {
	t.Helper()
	for i := range n {
		if _, err := s.west.js.Publish(t.Context(), fmt.Sprint("orders.", i%3), []byte(fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
}

// wantCopies waits until the mirror has that many messages.
func (s *twoSites) wantCopies(t *testing.T, n uint64) {
	t.Helper()
	untilTrue(t, fmt.Sprintf("the mirror has %d messages", n), func() bool { return s.copies(t) == n })
}

func (s *twoSites) copies(t *testing.T) uint64 {
	t.Helper()
	m, err := s.east.js.Stream(t.Context(), "ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	return m.CachedInfo().State.Msgs
}

// testApart: not even the administrators of one site reach the other one, or hear it.
func (s *twoSites) testApart(t *testing.T) {
	for _, pair := range [][2]*siteServer{{s.west, s.east}, {s.east, s.west}} {
		from, to := pair[0], pair[1]
		heard, err := to.conn.SubscribeSync("news.>")
		if err := errors.Join(err, servertest.Flush(to.conn), from.conn.Publish("news.1", nil),
			servertest.Flush(from.conn)); err != nil {
			t.Fatal(err)
		}
		if m, err := heard.NextMsg(attackWait); err == nil {
			t.Errorf("%s is heard at the other site", m.Subject)
		}
	}
	for _, subject := range []string{"INFO", "STREAM.INFO.ORDERS", "STREAM.NAMES", "STREAM.MSG.GET.ORDERS",
		"DIRECT.GET.ORDERS", "CONSUMER.CREATE.ORDERS", "STREAM.DELETE.ORDERS"} {
		if m, err := s.east.conn.Request("$JS.west.API."+subject, []byte("{}"), attackWait); err == nil {
			t.Errorf("%s is answered: %s", subject, m.Data)
		}
	}
}

// leafnode starts a server that connects to west as the owner of that key.
func (s *twoSites) leafnode(t *testing.T, name, role string) *siteServer {
	t.Helper()
	key, public := userKey(t)
	if role != "" {
		s.west.user(t, name, public, role, false)
	}
	return s.start(t, name, s.remote(t, key))
}

// testOnlySites: other users cannot go round the firewall through the port for sites.
func (s *twoSites) testOnlySites(t *testing.T) {
	for name, role := range map[string]string{"stranger": "", "member": access.RoleMember, "admin": access.RoleAdmin} {
		n := s.leafnode(t, name, role)
		await.Sleep(t.Context(), attackWait)
		if n.srv.NumLeafNodes() != 0 {
			t.Errorf("the key of a %s opens a leaf node", name)
		}
	}
}

// testAnotherSite: a site can neither receive nor disturb what goes to another one.
func (s *twoSites) testAnotherSite(t *testing.T) {
	north := s.leafnode(t, "north", access.RoleSite)
	untilTrue(t, "another site connects", func() bool { return north.srv.NumLeafNodes() == 1 })
	var heard []*nats.Subscription
	for _, subject := range []string{"unibus.mirror.>", access.MirrorSubject("east", "ORDERS"), "orders.>"} {
		sub, err := north.conn.SubscribeSync(subject)
		if err != nil {
			t.Fatal(err)
		}
		heard = append(heard, sub)
	}
	if m, err := north.conn.Request("$JS.west.API.CONSUMER.RESET.ORDERS.east", []byte(`{"seq":1}`),
		attackWait); err == nil {
		t.Errorf("a site starts the consumer of another one again: %s", m.Data)
	}
	s.publish(t, 10)
	s.wantCopies(t, 110)
	for _, sub := range heard {
		if m, err := sub.NextMsg(attackWait); err == nil {
			t.Errorf("a site that mirrors nothing hears %s at %s: %s", m.Subject, sub.Subject, m.Data)
		}
	}
}

// testDisabled: a site whose user is disabled gets nothing, and everything afterwards.
func (s *twoSites) testDisabled(t *testing.T) {
	s.west.user(t, "east", s.key, access.RoleSite, true)
	untilTrue(t, "the second site is disconnected", func() bool { return s.east.srv.NumLeafNodes() == 0 })
	s.publish(t, 10)
	await.Sleep(t.Context(), attackWait)
	if n := s.copies(t); n != 110 {
		t.Errorf("the mirror has %d messages while its user is disabled, want 110", n)
	}
	s.west.user(t, "east", s.key, access.RoleSite, false)
	s.wantCopies(t, 120)
}

func (s *twoSites) testList(t *testing.T) {
	list := func(n *siteServer) mirror.Mirror {
		all, err := mirror.List(t.Context(), n.js)
		if err != nil || len(all) != 1 || all[0].Stream != "ORDERS" {
			t.Fatalf("%+v, %v", all, err)
		}
		return all[0]
	}
	untilTrue(t, "the mirror has confirmed everything", func() bool { return list(s.west).Behind == 0 })
	if m := list(s.west); m.Site != "east" || !m.Connected {
		t.Errorf("at the first site: %+v", m)
	}
	if m := list(s.east); m.Site != "" || !m.Connected {
		t.Errorf("at the second site: %+v", m)
	}
}

// testPromote ends the first site.
func (s *twoSites) testPromote(t *testing.T) {
	if _, err := mirror.Promote(t.Context(), s.west.js, "ORDERS"); !errors.Is(err, mirror.ErrNoMirror) {
		t.Errorf("promote the stream itself: %v", err)
	}
	if _, err := s.east.js.Publish(t.Context(), "orders.1", nil); err == nil {
		t.Error("a mirror takes messages")
	}
	s.west.stop()
	i, err := mirror.Promote(t.Context(), s.east.js, "ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	if c := i.Config; c.Mirror != nil || !c.AllowRollup || c.MaxMsgs != 1000 || c.Metadata["team"] != "a" ||
		strings.Contains(fmt.Sprint(c.Metadata), "original") {
		t.Errorf("the configuration is %+v", c)
	}
	if ack, err := s.east.js.Publish(t.Context(), "orders.1", nil); err != nil || ack.Sequence != 121 {
		t.Errorf("publish to the promoted mirror: %+v, %v", ack, err)
	}
}

func newAuthority(t *testing.T, name string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(name)
	if err != nil {
		t.Fatal(err)
	}
	return a
}
