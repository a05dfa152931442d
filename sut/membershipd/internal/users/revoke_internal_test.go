package users

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// A user's new connections must wait until a sweep that began after the change has looked at all
// streams that the user lost. Otherwise they receive from a push consumer that is still there.
func TestUserWaitsForASweepOfItsStreams(t *testing.T) {
	for name, c := range map[string]struct {
		lost          string
		during        bool // the change comes while the sweep runs
		failed, waits bool // the sweep of ORDERS; the user after it
	}{
		"swept":                      {lost: "ORDERS"},
		"all swept":                  {lost: access.AnyStream},
		"another stream failed":      {lost: "JOBS", failed: true},
		"its stream failed":          {lost: "ORDERS", failed: true, waits: true},
		"one of all streams failed":  {lost: access.AnyStream, failed: true, waits: true},
		"during a sweep of it":       {lost: "ORDERS", during: true, waits: true},
		"during a sweep of another":  {lost: "JOBS", during: true, waits: true},
		"all streams during a sweep": {lost: access.AnyStream, during: true, waits: true},
	} {
		r := newRevocations()
		r.add([]access.Effect{{User: "olga", Streams: []string{"ORDERS"}}})
		r.take(map[string]bool{})
		r.add([]access.Effect{{User: "rita", Streams: []string{c.lost}}})
		rita := r.open[1]
		waits := func() bool {
			select {
			case <-rita.done:
				return false
			default:
				return true
			}
		}
		if !c.during {
			r.take(map[string]bool{})
		}
		failed := map[string]bool{}
		if c.failed {
			failed["ORDERS"] = true
		}
		if r.finish(failed); waits() != c.waits {
			t.Errorf("%s: the user waits: %t, want %t", name, waits(), c.waits)
		}
		next := map[string]bool{}
		unconfirmed := c.lost
		if c.failed {
			unconfirmed = "ORDERS"
		}
		if r.take(next); c.waits && !next[unconfirmed] {
			t.Errorf("%s: the next sweep looks at %v", name, next)
		}
		if r.finish(nil); waits() {
			t.Errorf("%s: the user still waits after the next sweep", name)
		}
	}
}

// If JetStream does not confirm in time that a user's consumers have stopped, the user's commands pass. The consumers
// must not reach the user then.
func TestDeliveriesAreWithheldUntilASweepConfirmsTheRevocation(t *testing.T) {
	b := newBus(t)
	reads := func(names ...string) access.Role {
		role := access.Role{Schema: access.Schema, Name: "reader"}
		for _, name := range names {
			role.Streams = append(role.Streams, access.StreamGrant{Name: name, Access: access.StreamRead})
		}
		return role
	}
	b.put(access.Roles, "reader", reads("ORDERS", "NEWS", "LOGS"))
	key := b.login("rita", "reader").user.Key
	withheld := func(stream string) bool {
		login, err := b.cache.login(key)
		if err != nil {
			t.Fatal(err)
		}
		isWithheld := b.cache.grantOf(key, login).rules.Withheld()
		return isWithheld != nil && isWithheld(stream)
	}
	sweep := func(failed map[string]bool) {
		b.cache.revoked.take(map[string]bool{})
		b.cache.revoked.finish(failed)
	}

	b.put(access.Roles, "reader", reads("NEWS"))
	for _, v := range b.cache.revoked.open {
		v.release() // as after holdLimit
	}
	sweep(map[string]bool{"ORDERS": true})
	if !withheld("ORDERS") || withheld("NEWS") {
		t.Errorf("after a failed sweep, ORDERS is withheld: %t, and NEWS: %t", withheld("ORDERS"), withheld("NEWS"))
	}
	if withheld("LOGS") {
		t.Error("LOGS is withheld although only the sweep of ORDERS has failed")
	}
	consumes := reads("NEWS", "ORDERS")
	consumes.Streams[1].Access = access.StreamConsume
	b.put(access.Roles, "reader", consumes)
	if withheld("ORDERS") {
		t.Error("ORDERS is withheld although the user may consume from it")
	}
	b.put(access.Roles, "reader", reads("NEWS"))
	if sweep(nil); withheld("ORDERS") {
		t.Error("ORDERS is withheld although its consumers have stopped")
	}
}
