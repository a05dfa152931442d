//go:build long

package membershipd

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A stream can have a quorum while the meta group has no leader, as when three of five nodes are down. A replica that
// returns then must serve and expire messages, except by a max_age that was raised in its absence.
func TestWithoutAMetaLeaderOnlyAnOutdatedMaxAgeIsSuspended(t *testing.T) {
	const raised, unchanged, returning = "RAISED", "UNCHANGED", 2
	c := startedCluster(t, nil)
	js := c.busAt(0)
	declare := func(name string, maxAge time.Duration) {
		if _, err := insist(t.Context(), func(ctx context.Context) (jetstream.Stream, error) {
			return js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3, MaxAge: maxAge})
		}); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{raised, unchanged} {
		declare(name, time.Second)
		untilTrue(t, "the replica exists", func() bool { _, ok := c.machine(returning, name); return ok })
	}
	c.stop(returning)
	declare(raised, time.Hour)

	// The returning node's meta log is too short to win an election.
	setMetaObservers := func(observe bool) {
		for node := range returning {
			meta := seam.MetaNode(c.nodes[node].server.NATS)
			meta.SetObserver(observe)
			if observe && meta.Leader() {
				_ = meta.StepDown()
			}
		}
	}
	setMetaObservers(true)
	c.start(returning)
	released := func(name string) (replica seam.Machine) {
		untilTrue(t, "the replica of "+name+" serves", func() (exists bool) {
			running := c.nodes[returning].running.Load()
			if running == nil {
				return false
			}
			replica, exists = c.machine(returning, name)
			return exists && !running.server.Probation.Holds(replica)
		})
		return replica
	}
	current := released(unchanged).Expiry()
	untilTrue(t, "the replica with the current max_age expires messages", func() bool { return !current.Held() })
	outdated := released(raised)
	if got := outdated.Config().MaxAge; got != time.Second {
		t.Fatalf("the replica has the max_age %v, so the meta group has had a leader", got)
	}
	if !outdated.Expiry().Held() {
		t.Fatal("the replica expires messages by its outdated max_age")
	}

	setMetaObservers(false)
	untilTrue(t, "the replica expires messages by the current max_age", func() bool {
		return outdated.Config().MaxAge == time.Hour && !outdated.Expiry().Held()
	})
}
