package membershipd

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// signOnCluster is a cluster with an issuer on loopback.
type signOnCluster struct {
	*inProcess
	issuer string
	signer *ecdsa.PrivateKey
	logs   *lockedBuffer
	client *control.Client
}

func TestSignOn(t *testing.T) {
	t.Parallel()
	signer, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	mock := &oidctest.Server{PublicKeys: []oidctest.PublicKey{{PublicKey: signer.Public(), KeyID: "k",
		Algorithm: oidc.ES256}}}
	issuer := httptest.NewServer(mock)
	t.Cleanup(issuer.Close)
	mock.SetIssuer(issuer.URL)
	c := &signOnCluster{issuer: issuer.URL, signer: signer, logs: &lockedBuffer{}}
	c.inProcess = newInProcess(t, func(m *Config) { m.Log = slog.New(slog.NewTextHandler(c.logs, nil)) })
	c.prepare = func(d *testNode) { // the settings would require TLS
		d.access.signOn.Issuer = sso.New(issuer.URL, "bus", "email", "groups", d.log)
		d.access.signOn.Roles = []string{"ops:monitor", "staff:member"}
	}
	c.startAll()
	c.client = c.api(c.admin, 0)
	t.Run("first login", c.testFirstLogin)
	t.Run("unverified address", c.testUnverifiedAddress)
	t.Run("race", c.testFirstLoginsRace)
	t.Run("new account", c.testNewAccount)
	t.Run("export", c.testExportBindings)
	t.Run("earlier release", c.testEarlierRelease)
	t.Run("no quorum", c.testSignOnWithoutQuorum)
}

// logIn presents a token for NAME@example.com at a node. The address is verified, unless it begins with "unverified".
func (c *signOnCluster) logIn(node int, name, sub string, groups ...string) (*nats.Conn, error) {
	fields := map[string]any{"iss": c.issuer, "aud": "bus", "sub": sub, "groups": groups,
		"email": name + "@example.com", "exp": time.Now().Add(time.Hour).Unix()}
	if !strings.HasPrefix(name, "unverified") {
		fields["email_verified"] = true
	}
	claims, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	nc, err := servertest.Dial(c.url(node), nats.Token(oidctest.SignIDToken(c.signer, "k", oidc.ES256, string(claims))),
		nats.NoReconnect())
	if err == nil {
		c.t.Cleanup(nc.Close)
	}
	return nc, err
}

func (c *signOnCluster) admits(t *testing.T, node int, name, sub string) *nats.Conn {
	t.Helper()
	nc, err := c.logIn(node, name, sub)
	if err != nil {
		t.Fatalf("%s with sub %q: %v\n%s", name, sub, err, c.logs.tail())
	}
	return nc
}

func (c *signOnCluster) refuses(t *testing.T, node int, name, sub, why string, groups ...string) {
	t.Helper()
	if _, err := c.logIn(node, name, sub, groups...); err == nil {
		t.Errorf("%s logs in with sub %q", name, sub)
	} else if log := c.logs.tail(); !strings.Contains(log, why) {
		t.Errorf("the log does not say %q:\n%s", why, log)
	}
}

// changes returns a function that waits until a change is in force on all nodes.
func (c *signOnCluster) changes(t *testing.T) func(control.Change, error) {
	return func(ch control.Change, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		c.wantEverywhere(t, access.Users, ch)
	}
}

// addPerson adds a user as an administrator does, without a binding.
func (c *signOnCluster) addPerson(t *testing.T, name string) {
	t.Helper()
	key, err := sso.Key(name + "@example.com")
	if err != nil {
		t.Fatal(err)
	}
	c.changes(t)(c.client.AddUser(t.Context(), control.UserAddRequest{Name: name, Key: key, Role: "member"}))
}

func (c *signOnCluster) wantSub(t *testing.T, name, sub string) control.User {
	t.Helper()
	var u control.User
	var err error
	// The control API has no answer during an election, which a busy machine can cause at any time. The first answer
	// that it does give must be right.
	servertest.Eventually(func() bool {
		u, err = c.client.User(t.Context(), name)
		refusal, ok := errors.AsType[*control.Error](err)
		return !ok || refusal.Code != control.Unavailable
	})
	if want := (access.Binding{Issuer: c.issuer, Subject: sub}); err != nil || u.SSO != want {
		t.Fatalf("%s is bound to %s, want %s; %v", name, u.SSO, want, err)
	}
	return u
}

func (c *signOnCluster) testFirstLogin(t *testing.T) {
	ctx, done := t.Context(), c.changes(t)
	c.refuses(t, 0, "cook", "1", `the token has the groups [\"/kitchen\"]`, "/kitchen")
	c.addPerson(t, "ann")
	c.refuses(t, 0, "ann", "", "the sub is missing")
	done(c.client.DisableUser(ctx, "ann"))
	c.refuses(t, 0, "ann", "2", "ann is disabled") // and binds nobody
	done(c.client.EnableUser(ctx, "ann"))
	c.admits(t, 0, "ann", "1")
	done(c.client.SetUserRole(ctx, "ann", "service"))
	c.wantSub(t, "ann", "1")
	for node := range allThree {
		c.admits(t, node, "ann", "1")
		c.refuses(t, node, "ann", "2", `the user ann is bound to sub \"1\"`)
	}
	untilTrue(t, "the binding is audited", func() bool {
		trail, _ := c.client.Audit(ctx, control.AuditRequest{User: "ann"})
		return slices.ContainsFunc(trail.Records, func(r control.AuditRecord) bool { return r.What == "users.bind" })
	})
}

func (c *signOnCluster) testUnverifiedAddress(t *testing.T) {
	c.refuses(t, 0, "unverified-new", "1", "address unverified-new@example.com is verified", "staff")
	if _, exists := c.nodes[0].access.users.Index().User("unverified-new-example-com"); exists {
		t.Error("the refused token has created a user")
	}
	c.addPerson(t, "unverified")
	c.refuses(t, 0, "unverified", "2", "address unverified@example.com is verified")
	c.changes(t)(c.client.BindUser(t.Context(), control.UserBindRequest{Name: "unverified",
		SSO: access.Binding{Issuer: c.issuer, Subject: "1"}}))
	c.admits(t, 0, "unverified", "1")
	c.refuses(t, 0, "unverified", "2", "the user unverified is bound to")
}

// testFirstLoginsRace lets accounts with one address and different groups log in at all nodes.
func (c *signOnCluster) testFirstLoginsRace(t *testing.T) {
	groups, roles := []string{"ops", "staff", "staff"}, []string{"monitor", "member", "member"}
	for round := range 3 {
		name := fmt.Sprintf("racer%d", round+2)
		var errs [allThree]error
		var wg sync.WaitGroup
		for node := range errs {
			wg.Go(func() { _, errs[node] = c.logIn(node, name, fmt.Sprint(node), groups[node]) })
		}
		wg.Wait()
		winner := slices.Index(errs[:], nil)
		if winner < 0 || slices.Contains(errs[winner+1:], nil) {
			t.Fatalf("want one winner: %v\n%s", errs, c.logs.tail())
		}
		c.refuses(t, winner, name, "other", "is bound to", groups[1-min(winner, 1)])
		if u := c.wantSub(t, name+"-example-com", fmt.Sprint(winner)); u.Role != roles[winner] {
			t.Errorf("a refused token has set the role %s", u.Role)
		}
	}
}

func (c *signOnCluster) testNewAccount(t *testing.T) {
	ctx, done := t.Context(), c.changes(t)
	c.addPerson(t, "bob")
	former := c.admits(t, 1, "bob", "1")
	done(c.client.UnbindUser(ctx, "bob"))
	c.admits(t, 0, "bob", "2")
	untilTrue(t, "the former account is disconnected", former.IsClosed)

	req := control.UserBindRequest{Name: "bob", SSO: access.Binding{Issuer: "https://old.example.com", Subject: "2"}}
	_, err := c.client.BindUser(ctx, req)
	wantControl(t, err, control.Conflict)
	req.Replace = true
	done(c.client.BindUser(ctx, req))
	c.refuses(t, 2, "bob", "2", "of https://old.example.com")

	_, err = c.api(c.add(t, c.client, "watcher", access.RoleMonitor), 0).UnbindUser(ctx, "bob")
	wantControl(t, err, control.Denied)

	done(c.client.DeleteUser(ctx, "bob"))
	c.addPerson(t, "bob")
	c.admits(t, 2, "bob", "3")
}

// testExportBindings takes the way of a backup and its restore.
func (c *signOnCluster) testExportBindings(t *testing.T) {
	ctx, done := t.Context(), c.changes(t)
	f, err := c.client.Export(ctx)
	if err != nil {
		t.Fatal(err)
	}
	done(c.client.DeleteUser(ctx, "ann"))
	done(c.client.UnbindUser(ctx, "bob"))
	steps := 0
	err = c.client.ApplyFile(ctx, f, control.ApplyOptions{}, func(control.Step) { steps++ })
	if err != nil || steps != 2 {
		t.Fatalf("%d steps, %v", steps, err)
	}
	c.wantSub(t, "ann", "1")
	c.wantSub(t, "bob", "3")
}

// testEarlierRelease checks what releases without bindings need, and what they leave behind.
func (c *signOnCluster) testEarlierRelease(t *testing.T) {
	js := streams.Client{NC: c.nodes[0].running.Load().Control}
	last := func(key string) streams.Stored {
		m, err := js.Last(t.Context(), streams.BucketStream(streams.BucketUsers),
			streams.KeySubject(streams.BucketUsers, key))
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	var known struct { // they quarantine a user with any other field
		Schema, Generation        int
		Name, Nkey, Role, Created string
	}
	if err := access.Decode(last("ann").Data, &known); err != nil {
		t.Errorf("the record of a bound user: %v", err)
	}
	m := last(access.BindingKey("ann"))
	if m.Header.Get("KV-Operation") != "DEL" {
		t.Errorf("they would quarantine the binding: %v", m.Header)
	}

	user := last("ann") // a request during the election that follows would get no answer
	c.stop(2)
	store := access.NewStore(c.confs[2].accessDir())
	x, err := store.Load()
	if err != nil {
		t.Fatal(err)
	}
	revisions, _ := x.Revisions()
	x.Replace(access.Users, max(revisions[access.Users], m.Seq), []access.Record{
		{Bucket: access.Users, Key: "ann", Revision: user.Seq, Value: user.Data},
		{Bucket: access.Users, Key: access.BindingKey("ann"), Revision: m.Seq}})
	if err := store.Save(x, store.Lineage()); err != nil {
		t.Fatal(err)
	}
	store.Close()
	c.start(2)
	c.ready(0, 1, 2)
	c.refuses(t, 2, "ann", "2", "refuse a token")
	c.admits(t, 2, "ann", "1")
}

func (c *signOnCluster) testSignOnWithoutQuorum(t *testing.T) {
	c.addPerson(t, "cleo")
	c.stop(1)
	c.stop(2)
	untilTrue(t, "the node misses its quorum", func() bool { return c.nodes[0].evaluator.View().Quorum.Have == 1 })
	c.admits(t, 0, "ann", "1")
	c.refuses(t, 0, "ann", "9", `the token of ann@example.com has sub \"9\"`)
	c.refuses(t, 0, "cleo", "1", "the first login of the user cleo needs a quorum")

	c.start(1)
	c.ready(0, 1)
	c.admits(t, 0, "cleo", "2")
	c.wantSub(t, "cleo", "2")
}
