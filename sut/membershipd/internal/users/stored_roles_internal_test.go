package users

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestStoredRoleCalledSiteAdmitsNoLeafNode(t *testing.T) {
	b := newBus(t)
	key := b.login("east", access.RoleSite).user.Key
	sites := siteDirectory{userDirectory{plane: b.cache, log: slog.New(slog.DiscardHandler)}}
	if _, ok := sites.lookup(key, connection{}); !ok {
		t.Error("the built-in role admits no leaf node")
	}
	b.put(access.Roles, access.RoleSite, access.Role{Schema: access.Schema, Name: access.RoleSite})
	if _, ok := sites.lookup(key, connection{}); ok {
		t.Error("a stored role admits a leaf node")
	}
}

func TestRoleWithoutLimits(t *testing.T) {
	b := newBus(t)
	b.put(access.Roles, "app", access.Role{Schema: access.Schema, Name: "app", Subscribe: []string{"app.>"}})
	kp, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	key, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	b.put(access.Users, "app", access.User{Schema: access.Schema, Name: "app", Key: key, Role: "app"})
	var nc *nats.Conn
	for i := range 200 {
		nc, err = servertest.Dial("nats://"+b.srv.Addr().String(), nats.Nkey(key, kp.Sign))
		if err != nil {
			t.Fatalf("connection %d: %v", i+1, err)
		}
		t.Cleanup(nc.Close)
	}
	for i := range 2000 {
		if _, err := nc.Subscribe(fmt.Sprint("app.", i), func(*nats.Msg) {}); err != nil {
			t.Fatal(err)
		}
	}
	if err := servertest.Flush(nc); err != nil || nc.LastError() != nil {
		t.Errorf("2000 subscriptions: %v, %v", err, nc.LastError())
	}
}

func TestConsumerGoesWithItsOwnersRoom(t *testing.T) {
	b := newBus(t)
	b.put(access.Roles, "reader", access.Role{Schema: access.Schema, Name: "reader",
		Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}}})
	b.login("rita", "reader")
	room := access.Room{Schema: access.Schema, Name: "desk", Owner: "olga", Subjects: []string{"desk.>"}}
	for what, lose := range map[string]func(){
		"an observer":      func() { b.level("desk", "rita", access.LevelObserver) },
		"the room is gone": func() { b.put(access.Rooms, "desk", nil) },
	} {
		b.put(access.Rooms, "desk", room)
		b.level("desk", "rita", access.LevelMember)
		if may, _ := b.cache.index.MayDeliver("rita", "ORDERS", "desk.a"); !may {
			t.Error("a member may not deliver to its room")
		}
		b.cache.revoked.takeDoubted(map[string]bool{})
		lose()
		todo := map[string]bool{}
		b.cache.revoked.takeDoubted(todo)
		if may, _ := b.cache.index.MayDeliver("rita", "ORDERS", "desk.a"); may || !todo["ORDERS"] {
			t.Errorf("%s: may deliver: %t; streams to look at: %v", what, may, todo)
		}
	}
}
