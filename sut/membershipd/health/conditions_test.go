package health_test

import (
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// An effect says which of a judgement's three answers a condition changes.
type effect int

const (
	unhealthy     effect = iota + 1 // only Ready
	notServing                      // Serves too
	outOfRotation                   // Rejects too
)

func effectOf(j health.Judgement) effect {
	switch {
	case j.Ready && j.Serves && len(j.Rejects) == 0:
		return 0
	case !j.Ready && j.Serves && len(j.Rejects) == 0:
		return unhealthy
	case !j.Ready && !j.Serves && len(j.Rejects) == 0:
		return notServing
	case !j.Ready && !j.Serves:
		return outOfRotation
	}
	return -1
}

// TestEachConditionCountsAlone changes one thing about a healthy node, and wants exactly the reasons for that change.
// With a looser comparison, a second reason could hide that a condition has been lost.
func TestEachConditionCountsAlone(t *testing.T) {
	type facts = *health.Facts
	const over = time.Millisecond * 100
	remoteBucket := func(leader string, age time.Duration) func(facts) {
		return func(f facts) {
			f.Buckets[0] = health.BucketFacts{Name: "users", Replicas: 3, Leader: leader, RemoteAge: age}
		}
	}
	for _, tc := range []struct {
		change  func(facts)
		effect  effect
		reasons string // separated by " | "
	}{
		{func(facts) {}, 0, ""},
		{func(f facts) { f.ShuttingDown = true }, outOfRotation, "shutting down"},
		{func(f facts) { f.Started, f.Gathering = false, true }, outOfRotation, "waiting for all nodes"},
		{func(f facts) { f.Store = "it is damaged" }, outOfRotation, "it is damaged"},
		{func(f facts) { f.Started, f.DiskAge, f.ProbeAge = false, health.Never, health.Never }, outOfRotation,
			"starting: the embedded server does not run yet"},
		{func(f facts) { f.JetStream, f.Buckets = false, nil }, outOfRotation, "JetStream is not enabled"},
		{func(f facts) { f.Internal = false }, outOfRotation,
			"the control plane's own connection to the embedded server is down"},
		{func(f facts) { f.UsersLoaded = false }, outOfRotation, "the users are not loaded yet"},
		{func(f facts) { f.SeedPending = true }, outOfRotation,
			"the seed file is not imported yet: no administrator can log in"},

		{func(f facts) { f.DiskError = "EIO" }, outOfRotation, "the data directory does not take writes: EIO"},
		{func(f facts) { f.DiskAge = health.Never }, outOfRotation,
			"nothing was synced in the data directory since this process started"},
		{func(f facts) { f.DiskAge = 5 * second }, 0, ""},
		{func(f facts) { f.DiskAge = 5*second + over }, outOfRotation, "nothing was synced in the data directory for 5.1s"},
		{func(f facts) { f.Space = "the disk is short of space" }, unhealthy, "the disk is short of space"},

		{func(f facts) { f.ProbeAge = 3500 * time.Millisecond }, 0, ""},
		{func(f facts) { f.ProbeAge = 3500*time.Millisecond + over }, notServing,
			"no write has gone through a quorum for 3.6s"},
		{func(f facts) { f.ProbeAge = 15*second + over }, outOfRotation, "no write has gone through a quorum for 15.1s"},

		{func(f facts) { f.Peers[0].Age, f.Peers[1].Age = 3*second, 3*second }, 0, ""},
		{func(f facts) { f.Peers[0].Age, f.Peers[1].Age = 3*second+over, 3*second+over }, outOfRotation,
			"no quorum: 1 of 3 nodes (n1), need 2"},
		{func(f facts) { f.Peers[0].Age, f.Peers[1].Age, f.Meta.Leader = health.Never, health.Never, "" }, outOfRotation,
			"no quorum: 1 of 3 nodes (n1), need 2"},
		{func(f facts) { f.Meta = health.Group{} }, notServing, "the meta group has not started"},
		{func(f facts) { f.Meta.Leader, f.Meta.MemberAge["n4"] = "", second }, notServing, "no meta leader"},
		{func(f facts) { f.Meta.Size = 0 }, notServing, "the meta group has 0 members, and 3 are configured"},
		{func(f facts) { f.Meta.MemberAge["n4"] = second }, outOfRotation,
			"this node is no member of the cluster: it joins now, or it was removed and can be stopped"},

		{remoteBucket("n3", 3*second), 0, ""},
		{remoteBucket("n3", 3*second+over), notServing, "users: its leader has not answered for 3.1s"},
		{remoteBucket("n4", second), notServing, "users: there is no route to its leader n4"},

		{func(f facts) { f.Data.Examined = false }, unhealthy, "this node does not know all streams and consumers yet"},
		{func(f facts) { f.Data.Examined, f.Meta.Leader = false, "" }, notServing, "no meta leader"},
		{func(f facts) { f.Data.Age = health.Never }, unhealthy, "this node does not know all streams and consumers yet"},
		{func(f facts) { f.Data.Age = 5 * second }, 0, ""},
		{func(f facts) { f.Data.Age = 5*second + over }, unhealthy,
			"the streams and consumers were last checked 5.1s ago"},
	} {
		f := good()
		f.Data = &health.DataFacts{Data: health.Data{Examined: true}}
		j := health.Judge(with(f, tc.change))
		if got := strings.Join(j.Reasons, " | "); got != tc.reasons || effectOf(j) != tc.effect {
			t.Errorf("got %q with the effect %d, want %q with %d", got, effectOf(j), tc.reasons, tc.effect)
		}
	}
}
