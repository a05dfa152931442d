package membershipd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/compare"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// start watches the store and the clock, and answers the other nodes' questions about them.
func (s *storage) start(ctx context.Context, tasks *supervisor.Group, r *running) error {
	srv, nc := r.server.NATS, r.Control
	tasks.Go("catch-up", repair.NewCatchup(srv, s.log, s.metrics.Snapshots).Run)
	tasks.GoOrFail("scrub", func(ctx context.Context) error { return s.scrub(ctx, nc) })
	tasks.GoOrFail("store guard", func(ctx context.Context) error {
		return s.guard.Watch(ctx, nc, func() bool { return s.takesClients(r) }, streams.AccountControl, streams.AccountBus)
	})
	tasks.GoOrFail("recheck of acks", func(ctx context.Context) error {
		return repair.RecheckAcks(ctx, srv, s.eval.serves)
	})
	asked, err := nc.Subscribe(repair.Subject, s.guard.Answer)
	if err != nil {
		return fmt.Errorf("listen for questions about copies: %w", err)
	}
	timed, err := nc.Subscribe(clock.Subject, func(m *nats.Msg) { s.clocks.Answer(s.eval.serves, m) })
	if err != nil {
		return fmt.Errorf("listen for questions about the time: %w", err)
	}
	tasks.GoOrFail("clock", func(ctx context.Context) error { return s.clocks.Watch(ctx, nc) })
	tasks.GoOrFail("times of deliveries", func(ctx context.Context) error { return s.clocks.CorrectDeliveries(ctx, srv) })
	context.AfterFunc(ctx, func() { _ = errors.Join(asked.Unsubscribe(), timed.Unsubscribe()) })
	return nil
}

// scrub returns errTurn when the store is damaged and the cluster can do without this node.
func (s *storage) scrub(ctx context.Context, nc *nats.Conn) error {
	if !await.Until(ctx, time.Second, s.eval.serves) {
		return nil
	}
	if damaged := s.guard.Scrub(ctx); !damaged {
		return nil
	}
	if s.guard.WaitForTurn(ctx, nc) {
		return errTurn
	}
	return nil
}

// takesClients gives up sooner than /readyz: the locks of a frozen stream can stall the whole server.
func (s *storage) takesClients(r *running) bool {
	const stalled = 5 * time.Second
	ok, _ := s.eval.Traffic()
	return ok && !s.eval.stopping.Load() && r.probeAge() < stalled && time.Since(s.eval.View().At) < stalled
}

// compareReplicas starts the comparison. It returns nil if the node verifies nothing.
func (s *storage) compareReplicas(tasks *supervisor.Group, srv *embedded.Server, sys *nats.Conn) *compare.Comparer {
	// The comparison would heal what these seeded bugs lose, and leave the checkers nothing to find.
	const seededLoss = mutant.Planted == mutant.AuditSkipped || mutant.Planted == mutant.RepairAlone ||
		mutant.Planted == mutant.ForgottenKept
	if s.cfg.OnCorruption == repair.PolicyIgnore || seededLoss {
		return nil
	}
	c := compare.New(compare.Config{
		Server: srv.NATS, System: sys, Log: s.log, DataDir: s.cfg.DataDir, Keys: s.cfg.Encryption.keys(),
		Heal: s.cfg.OnCorruption != repair.PolicyHalt, Rate: s.cfg.ScrubRate, Interval: s.cfg.ScrubInterval,
		Up: s.eval.peersUp, VerifyAhead: s.guard.VerifyAhead, Changed: s.eval.Kick, Leadership: srv.Leadership,
		Absences: srv.Keeper.Absences, Emptied: srv.Keeper.Emptied, Probation: srv.Probation, Diverged: srv.Diverged,
	})
	tasks.GoOrFail("comparison of replicas", c.Run)
	return c
}

// repairs describes what this start has repaired or lost, for the audit trail.
func (s *storage) repairs() []string {
	status := s.guard.Status()
	return printables(slices.Concat(status.Repaired, status.Lost))
}
