package membershipd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const (
	quiet    = 300 * time.Millisecond // in which no forbidden message may arrive
	promptly = 20 * time.Second       // for what the daemon promises to do within a few seconds
	allThree = 3
)

// add creates a user that can log in.
func (c *inProcess) add(t *testing.T, admin *control.Client, name, role string) nkeys.KeyPair {
	t.Helper()
	kp, pub := userKey(t)
	ch := setUp(t, "the user "+name, func() (control.Change, error) {
		return admin.AddUser(t.Context(), control.UserAddRequest{Name: name, Key: pub, Role: role})
	})
	c.wantEverywhere(t, access.Users, ch)
	return kp
}

// setUp makes a change that a test needs, but is not about. On a loaded machine an election can happen at any time.
// The API then answers that nothing was done or that the outcome is unknown, and asks the caller to repeat the request.
func setUp(t *testing.T, what string, change func() (control.Change, error)) (ch control.Change) {
	t.Helper()
	untilTrue(t, "a majority confirms "+what, func() bool {
		var err error
		ch, err = change()
		e, ok := errors.AsType[*control.Error](err)
		mayRepeat := ok && (e.Code == control.Unknown || e.Code == control.Unavailable)
		if err != nil && !mayRepeat {
			t.Fatalf("set up %s: %v", what, err)
		}
		return err == nil
	})
	return ch
}

// wantEverywhere holds that a change is in force where the answer says so, and soon on the nodes
// that a busy machine kept from following in time.
func (c *inProcess) wantEverywhere(t *testing.T, b access.Bucket, ch control.Change) {
	t.Helper()
	if ch.Revision == 0 {
		t.Errorf("no revision: %+v", ch)
	}
	for i, conf := range c.confs {
		if slices.Contains(ch.Applied, conf.Name) == slices.Contains(ch.Pending, conf.Name) {
			t.Errorf("%s is not either in force or to come: %+v", conf.Name, ch)
		}
		if now, _ := c.nodes[i].access.users.Index().Revisions(); slices.Contains(ch.Applied, conf.Name) &&
			now[b] < ch.Revision {
			t.Errorf("%s says that it has revision %d, and has %d: %+v", conf.Name, ch.Revision, now[b], ch)
		}
		ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
		if err := c.nodes[i].access.users.WaitApplied(ctx, b, ch.Revision); err != nil {
			t.Errorf("%s does not follow: %+v", conf.Name, ch)
		}
		cancel()
	}
}

func public(t testing.TB, kp nkeys.KeyPair) string {
	t.Helper()
	pub, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return pub
}

// TestUsersRace lets many clients on all nodes add the same names and keys.
//
// It is not parallel. Its 36 requests share the two seconds that a node gives each of them, and on a small machine
// the clusters of other tests in this process would take most of that time.
func TestUsersRace(t *testing.T) {
	const each = 6
	c := newInProcess(t, nil)
	c.startAll()
	admin := c.api(c.admin, 0, 1, 2)
	_, shared := userKey(t)
	var wg sync.WaitGroup
	var mu sync.Mutex
	winners := map[string][]string{}
	try := func(what string, client *control.Client, req control.UserAddRequest) {
		ch, err := client.AddUser(t.Context(), req)
		mu.Lock()
		defer mu.Unlock()
		var e *control.Error
		switch {
		case err == nil && ch.Changed:
			winners[what] = append(winners[what], req.Name+" "+req.Key)
		case err == nil:
			t.Errorf("%s: added before: %+v", what, req)
		case !errors.As(err, &e) || e.Code != control.Conflict:
			t.Errorf("%s: %v", what, err)
		}
	}
	for i := range allThree {
		client := c.api(c.admin, i)
		for j := range each {
			_, own := userKey(t)
			wg.Go(func() { try("one name", client, control.UserAddRequest{Name: "race", Key: own, Role: "member"}) })
			wg.Go(func() {
				try("one key", client, control.UserAddRequest{Name: fmt.Sprintf("racer-%d-%d", i+2, j+2), Key: shared,
					Role: "member"})
			})
		}
	}
	wg.Wait()
	if len(winners["one name"]) != 1 || len(winners["one key"]) != 1 {
		t.Fatalf("winners: %v", winners)
	}
	users, err := admin.Users(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, u := range users {
		if strings.HasPrefix(u.Name, "rac") {
			got = append(got, u.Name+" "+u.Key)
		}
	}
	want := slices.Concat(winners["one name"], winners["one key"])
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("there are %v, and %v won", got, want)
	}
}

// allowed says whether the server takes a message to that subject: a publisher that is not allowed
// to is told.
func allowed(t *testing.T, nc *nats.Conn, subject string, h nats.Header) bool {
	t.Helper()
	if err := nc.PublishMsg(&nats.Msg{Subject: subject, Header: h, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	return refusals(t, nc, subject)
}

func refusals(t *testing.T, nc *nats.Conn, subject string) bool {
	t.Helper()
	if err := servertest.Flush(nc); err != nil {
		t.Fatal(err)
	}
	err := nc.LastError()
	return err == nil || !strings.Contains(err.Error(), `"`+subject+`"`)
}

func maySubscribe(t *testing.T, nc *nats.Conn, subject string) bool {
	t.Helper()
	sub, err := nc.SubscribeSync(subject)
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // may have been refused
	return refusals(t, nc, subject)
}
