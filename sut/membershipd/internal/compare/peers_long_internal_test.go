//go:build long

package compare

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestASurveyStopsWaitingForAFrozenNodeOnceAnotherHasResponded(t *testing.T) {
	t.Parallel()
	lab := newFenceLab(t)
	peers := slices.DeleteFunc(lab.stream.Node.VotingPeerNames(), func(id string) bool { return id == lab.self })
	var frozen atomic.Bool // peers[0] is frozen
	lab.PeersUp = func() map[string]bool {
		return map[string]bool{lab.js.NodeName(peers[0]): !frozen.Load(), lab.js.NodeName(peers[1]): true}
	}
	lab.SysConn = servertest.Connect(t, lab.servers[0])
	for i, peer := range peers {
		_, err := lab.SysConn.Subscribe(subjectPrefix+peer, func(m *nats.Msg) {
			if i > 0 || !frozen.Load() {
				_ = m.Respond([]byte("\x02{}")) // the size, and an empty response
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	survey := func(ctx context.Context, nodes ...string) []error {
		rd := &round{c: lab.Comparer, r: lab.stream, nodes: nodes, after: watermark{Commits: map[string]uint64{}}}
		_, errs := rd.askAll(ctx, request{Verb: verbSurvey})
		return errs
	}
	if err := errors.Join(survey(t.Context(), peers...)...); err != nil {
		t.Fatal(err)
	}
	frozen.Store(true)
	if errs := survey(t.Context(), peers...); !errors.Is(errs[0], context.Canceled) || errs[1] != nil {
		t.Errorf("the requests ended with %v, want only the first to be given up", errs)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*downCheckInterval)
	defer cancel()
	if errs := survey(ctx, peers[0]); !errors.Is(errs[0], context.DeadlineExceeded) {
		t.Errorf("the request to the only peer ended with %v, want it to wait", errs[0])
	}
}
