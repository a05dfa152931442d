package workload

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestPayload(t *testing.T) {
	for _, size := range []int{0, 5, 6, 7, 8, 9, 128, 4096} {
		p := payload("pub-0.1", size)
		if got := idOf(p); got != "pub-0.1" {
			t.Errorf("a payload of %d bytes has the id %q, want pub-0.1", size, got)
		}
		if size >= len("pub-0.1") && len(p) != size {
			t.Errorf("the payload has %d bytes, want %d", len(p), size)
		}
	}
}

func TestPayloadDamaged(t *testing.T) {
	p := payload("pub-0.1", 64)
	p[40] ^= 1
	if got := idOf(p); !strings.HasPrefix(got, "damaged:") {
		t.Errorf("a payload with a flipped bit has the id %q, want one that begins with damaged:", got)
	}
	if got := idOf(p[:0]); got != "" {
		t.Errorf("an empty payload has the id %q, want none", got)
	}
}

func TestStreamItemHeaderDisagrees(t *testing.T) {
	m := &message{Subject: "orders.p0", Hdrs: []byte("NATS/1.0\r\nNats-Msg-Id: a\r\n\r\n"), Data: payload("a", 32)}
	if got := streamItem(m); got.Value != "a" || got.Key != "orders.p0" {
		t.Errorf("got %+v, want a at orders.p0", got)
	}
	m.Data = payload("b", 32)
	if got := streamItem(m); !strings.HasPrefix(got.Value, "damaged:") {
		t.Errorf("got %+v for a header that disagrees with the payload, want damaged:", got)
	}
}

func TestValuesAreUniqueAndRepeatable(t *testing.T) {
	a := &Client{Name: "pub-0", env: &Env{Seed: 7}}
	b := &Client{Name: "pub-1", env: &Env{Seed: 7}}
	c := &Client{Name: "pub-0", env: &Env{Seed: 8}}
	seen := map[string]bool{}
	for n := range 100 {
		for _, x := range []*Client{a, b, c} {
			v := x.uniqueID(n)
			if seen[v] {
				t.Fatalf("two clients or seeds have the value %s", v)
			}
			seen[v] = true
		}
	}
	if a.uniqueID(3) != (&Client{Name: "pub-0", env: &Env{Seed: 7}}).uniqueID(3) {
		t.Error("the same seed gives another value")
	}
}

func TestLabels(t *testing.T) {
	e := &Env{}
	if a, b, c := e.Label("pub"), e.Label("pub"), e.Label("kv"); a != "pub" || b != "pub2" || c != "kv" {
		t.Errorf("got the labels %q, %q and %q, want pub, pub2 and kv", a, b, c)
	}
}

func TestMixPicksShares(t *testing.T) {
	c := &Client{Name: "kv-0", env: &Env{Seed: 1}}
	rng := c.RandFor(c.Name)
	got := map[history.Kind]int{}
	for range 10000 {
		got[Mix{Put: 1, Create: 1, Update: 2, Get: 4, Direct: 2}.pick(rng)]++
	}
	for kind, want := range map[history.Kind]int{
		history.Put: 1000, history.Create: 1000, history.Update: 2000, history.Get: 4000, history.Direct: 2000,
	} {
		if n := got[kind]; n < want*8/10 || n > want*12/10 {
			t.Errorf("%s: %d of 10000, want about %d", kind, n, want)
		}
	}
}

// An update follows a read of the same key, with the revision that was read; a key that does not
// exist is not updated.
func TestRegisterPlan(t *testing.T) {
	c := &Client{Name: "kv-0", env: &Env{Seed: 1}}
	r := &register{target: "b", prefix: "k", keys: 1, mix: Mix{Update: 1}}
	m := &memory{rng: c.RandFor(c.Name), revisions: map[string]uint64{}}
	op := r.plan(m)
	if op.Kind != history.Get || op.Key != "k0" {
		t.Fatalf("got %+v for a key without a known revision, want a read of k0", op)
	}
	m.update(op, history.OK) // it does not exist
	if op = r.plan(m); op.Kind != history.Get {
		t.Fatalf("got %+v for a key that does not exist, want a read", op)
	}
	op.Seq = 9
	m.update(op, history.OK)
	if op = r.plan(m); op.Kind != history.Update || op.Prev != 9 {
		t.Fatalf("got %+v after a read of revision 9, want an update of it", op)
	}
	m.update(op, history.Failed)
	if op = r.plan(m); op.Kind != history.Get {
		t.Errorf("got %+v after a conflict, want a read", op)
	}
}

func TestTheRecordKeepsNoPayloadOfAnApplication(t *testing.T) {
	c := &Client{Name: "pub-0", env: &Env{Seed: 7}}
	if got := c.item(&message{Data: []byte("card 1234")}).Value; !strings.HasPrefix(got, history.Foreign) {
		t.Errorf("a message of an application is recorded as %q", got)
	}
	if got := c.item(&message{Data: payload(c.uniqueID(1), 64)}).Value; !strings.HasPrefix(got, "damaged:") {
		t.Errorf("a test message without its header is recorded as %q", got)
	}
}

func TestDamageToIncompressiblePaddingShows(t *testing.T) {
	p := incompressiblePayload("pub-0.1", 1024)
	if got := idOf(p); got != "pub-0.1" || strings.Contains(string(p), filler) {
		t.Errorf("the payload has the id %q, and begins with %q", got, p[:32])
	}
	p[len(p)-1]++
	if got := idOf(p); !strings.HasPrefix(got, "damaged:") {
		t.Errorf("a changed payload has the id %q", got)
	}
}
