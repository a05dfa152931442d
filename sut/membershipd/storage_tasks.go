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

// start launches the tasks that watch the store and the clock, and answers other nodes' requests about this node's
// replicas and time.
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
	repairSub, err := nc.Subscribe(repair.Subject, s.guard.Answer)
	if err != nil {
		return fmt.Errorf("subscribe to repair requests: %w", err)
	}
	clockSub, err := nc.Subscribe(clock.Subject, func(m *nats.Msg) { s.clocks.Answer(s.eval.serves, m) })
	if err != nil {
		return fmt.Errorf("subscribe to clock requests: %w", err)
	}
	tasks.GoOrFail("clock", func(ctx context.Context) error { return s.clocks.Watch(ctx, nc) })
	tasks.GoOrFail("times of deliveries", func(ctx context.Context) error { return s.clocks.CorrectDeliveries(ctx, srv) })
	context.AfterFunc(ctx, func() { _ = errors.Join(repairSub.Unsubscribe(), clockSub.Unsubscribe()) })
	return nil
}

// scrub verifies the store in the background, once the node is serving. If it finds damage, it waits until the cluster
// can spare this node and returns errScrubRestart, so that the node restarts and repairs the store.
func (s *storage) scrub(ctx context.Context, nc *nats.Conn) error {
	if !await.Until(ctx, time.Second, s.eval.serves) {
		return nil
	}
	if damaged := s.guard.Scrub(ctx); !damaged {
		return nil
	}
	if s.guard.WaitForTurn(ctx, nc) {
		return errScrubRestart
	}
	return nil
}

// takesClients reports whether the node is serving clients. It turns false sooner than /readyz does, because the locks
// held by a frozen stream can stall the whole server.
func (s *storage) takesClients(r *running) bool {
	const stalled = 5 * time.Second
	ok, _ := s.eval.Traffic()
	return ok && !s.eval.stopping.Load() && r.probeAge() < stalled && time.Since(s.eval.View().At) < stalled
}

// compareReplicas starts comparing this node's replicas with their peers. It returns nil if the corruption policy is
// "ignore".
func (s *storage) compareReplicas(tasks *supervisor.Group, srv *embedded.Server, sys *nats.Conn) *compare.Comparer {
	// In builds with these deliberate bugs, the comparison would resync the lost messages, and the test harness's
	// checkers would have nothing to find.
	const seededLoss = mutant.Planted == mutant.AuditSkipped || mutant.Planted == mutant.RepairAlone ||
		mutant.Planted == mutant.ForgottenKept
	if s.cfg.OnCorruption == repair.PolicyIgnore || seededLoss {
		return nil
	}
	c := compare.New(compare.Config{
		Server: srv.NATS, SysConn: sys, Log: s.log, DataDir: s.cfg.DataDir, Keys: s.cfg.Encryption.keys(),
		AutoResync: s.cfg.OnCorruption != repair.PolicyHalt, Rate: s.cfg.ScrubRate, FullScanInterval: s.cfg.ScrubInterval,
		PeersUp: s.eval.peersUp, VerifyAhead: s.guard.VerifyAhead, OnHealthChange: s.eval.Kick, Leadership: srv.Leadership,
		AbsenceRecordOf: srv.Keeper.Absences, OnEmptied: srv.Keeper.ResetSourcePositions, Probation: srv.Probation, QuarantineDir: srv.QuarantineDir,
	})
	tasks.GoOrFail("comparison of replicas", c.Run)
	return c
}

// repairs describes what this start repaired or found lost, for the audit trail.
func (s *storage) repairs() []string {
	status := s.guard.Status()
	return printables(slices.Concat(status.Repaired, status.Lost))
}
