//go:build long

package explore_test

import (
	"context"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

// A search without a limit has no other end than a signal.
func TestOnlyASearchWithALimitIsInterrupted(t *testing.T) {
	s, err := explore.Prepare(t.Context(), explore.Target{Build: "nats-server@" + program.LatestServer, Nodes: 1}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, limit := range []time.Duration{0, time.Hour} {
		ctx, stop := context.WithCancel(t.Context())
		sum, err := explore.Explore(ctx, s, explore.Options{For: limit, Workloads: []string{"publish"},
			Verbs: []string{"pause"}, Report: func(explore.Summary) { stop() }})
		if stop(); err != nil || sum.Interrupted != (limit > 0) {
			t.Errorf("with the limit %v: interrupted is %t (%v)", limit, sum.Interrupted, err)
		}
	}
}
