package streams

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/store"
)

func TestBackoff(t *testing.T) {
	for n := 1; n < 100; n++ {
		if d := backoff(n); d < bootstrapMin/2 || d > bootstrapMax+bootstrapMax/4 {
			t.Errorf("after %d failures: %s", n, d)
		}
	}
}

func TestWantedNeverShrinks(t *testing.T) {
	var w ReplicaTarget
	for _, tc := range []struct {
		n    int
		news bool
		want int
	}{{1, true, 1}, {3, true, 3}, {1, false, 3}, {3, false, 3}, {5, true, 5}} {
		if news := w.Raise(tc.n); news != tc.news || w.Get() != tc.want {
			t.Errorf("raise(%d) = %t and then %d, want %t and %d", tc.n, news, w.Get(), tc.news, tc.want)
		}
	}
}

// leaderFacts returns the facts of a meta leader that may create streams.
func leaderFacts() health.Facts {
	return health.Facts{
		Node: "n1", ClusterSize: 3, Started: true, JetStream: true,
		Meta: health.Group{
			Exists: true, Size: 3, Leader: "n1", IsLeader: true, Current: true,
			MemberAge: map[string]time.Duration{"n2": 0, "n3": 0},
		},
		Peers: []health.PeerFacts{{Name: "n2", Connected: true}, {Name: "n3", Connected: true}},
	}
}

// TestLeads: only a current meta leader with a quorum may decide that a bucket does not exist.
func TestLeads(t *testing.T) {
	if !LeadsMeta(leaderFacts()) {
		t.Fatal("a good leader does not lead")
	}
	for name, change := range map[string]func(*health.Facts){
		"follower":       func(f *health.Facts) { f.Meta.IsLeader = false },
		"not current":    func(f *health.Facts) { f.Meta.Current = false },
		"wrong size":     func(f *health.Facts) { f.Meta.Size = 2 },
		"left alone":     func(f *health.Facts) { f.Peers = nil },
		"peers silent":   func(f *health.Facts) { f.Meta.MemberAge = nil },
		"not started":    func(f *health.Facts) { f.Started = false },
		"no JetStream":   func(f *health.Facts) { f.JetStream = false },
		"nothing at all": func(f *health.Facts) { *f = health.Facts{} },
	} {
		f := leaderFacts()
		change(&f)
		if LeadsMeta(f) {
			t.Errorf("%s: leads", name)
		}
	}
}

// TestWaitsForMembers: a cluster that forms gets its streams when all of its nodes are members.
func TestWaitsForMembers(t *testing.T) {
	whole := leaderFacts()
	for _, a := range All() {
		whole.Buckets = append(whole.Buckets, health.BucketFacts{Name: a.Label, Replicas: 3})
	}
	b := NewBootstrap(Client{}, nil, func() (health.Facts, bool) { return whole, true }, 5, NewReplicaTarget(3), nil, nil)
	if todo, err := b.step(t.Context()); !todo || err != nil {
		t.Errorf("with 3 of 5 members it does not wait: %v", err)
	}
	b.begun = b.begun.Add(-formWithin)
	if todo, err := b.step(t.Context()); todo || err != nil {
		t.Errorf("it waits for ever: %v", err)
	}
}

func TestLeftOut(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*health.Facts)
		want   string
	}{
		"it runs":           {func(*health.Facts) {}, "n3"},
		"it is a member":    {func(f *health.Facts) { f.Meta.MemberAge["n3"] = 0 }, ""},
		"a member by ID":    {func(f *health.Facts) { f.Meta.MemberAge[store.PeerID("n3")] = health.Never }, ""},
		"it has no route":   {func(f *health.Facts) { f.Peers[1].Connected = false }, ""},
		"it is silent":      {func(f *health.Facts) { f.Peers[1].Age = health.Never }, ""},
		"there are buckets": {func(f *health.Facts) { f.Buckets = []health.BucketFacts{{Replicas: 3}} }, ""},
	} {
		f := health.Facts{
			Meta:  health.Group{MemberAge: map[string]time.Duration{"n2": 0}},
			Peers: []health.PeerFacts{{Name: "n2", Connected: true}, {Name: "n3", Connected: true}},
		}
		c.change(&f)
		if got := leftOut(f); got != c.want {
			t.Errorf("%s: %q is left out, want %q", name, got, c.want)
		}
	}
}

//workaround:unit member-refused
func TestALeftOutNodeIsAdded(t *testing.T) {
	f, added := leaderFacts(), ""
	delete(f.Meta.MemberAge, "n3")
	f.WantReplicas = 3
	b := NewBootstrap(Client{NC: new(nats.Conn)}, slog.New(slog.DiscardHandler),
		func() (health.Facts, bool) { return f, true }, 3, NewReplicaTarget(3), nil,
		func(peer string) error { added = peer; return nil })
	if _, err := b.step(t.Context()); err != nil || added != store.PeerID("n3") {
		t.Errorf("added %q: %v", added, err)
	}
}
