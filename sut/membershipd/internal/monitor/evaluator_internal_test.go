package monitor

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// readyFacts returns the minimum for a ready node.
func readyFacts() health.Facts {
	seen := map[string]time.Duration{"n2": 0, "n3": 0}
	g := health.Group{Exists: true, Size: 3, Leader: "n1", IsLeader: true, Current: true, MemberAge: seen}
	return health.Facts{
		Node: "n1", ClusterSize: 3, Started: true, JetStream: true, Internal: true, WantReplicas: 3, Meta: g,
		UsersLoaded: true,
		Peers:       []health.PeerFacts{{Name: "n2", Connected: true}, {Name: "n3", Connected: true}},
		Buckets:     []health.BucketFacts{{Name: "b", Local: true, Replicas: 3, Group: g}},
	}
}

// TestStaleJudgementIsNotReady: an evaluator that hangs leaves an old judgement, which must not
// count.
func TestStaleJudgementIsNotReady(t *testing.T) {
	e := NewEvaluator(slog.New(slog.DiscardHandler), readyFacts, func(_, _ *health.Snapshot) {})
	if v := e.View(); v.Ready || len(v.Reasons) == 0 {
		t.Errorf("ready before anything was judged: %+v", v)
	}
	e.evaluate()
	if v := e.View(); !v.Ready {
		t.Fatalf("not ready: %v", v.Reasons)
	}
	old := *e.latest.Load()
	old.At = old.At.Add(-health.StaleLimit - time.Second)
	e.latest.Store(&old)
	if v := e.View(); v.Ready || !strings.HasPrefix(v.Reasons[0], "stale: ") {
		t.Errorf("an old judgement counts: %+v", v)
	}
	if ok, why := e.Traffic(); !ok {
		t.Errorf("a delayed judgement takes the node out of rotation: %s", why)
	}
	old.At = old.At.Add(-health.ElectionLimit)
	e.latest.Store(&old)
	if ok, why := e.Traffic(); ok || len(why) == 0 {
		t.Errorf("load balancers may use a node that was not judged for %v", health.ElectionLimit)
	}
}

func TestEvaluatorHangs(t *testing.T) { synctest.Test(t, testEvaluatorHangs) }

func testEvaluatorHangs(t *testing.T) {
	release := make(chan struct{})
	calls := 0
	e := NewEvaluator(slog.New(slog.DiscardHandler), func() health.Facts {
		if calls++; calls > 1 {
			<-release
		}
		return readyFacts()
	}, func(_, _ *health.Snapshot) {})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { e.Run(ctx); close(done) }()
	defer func() { cancel(); close(release); <-done }()
	servertest.WaitUntil(t, "the node is ready", func() bool { return e.View().Ready })
	servertest.WaitUntil(t, "it is not ready while its evaluator hangs", func() bool { return !e.View().Ready })
}
