package membershipd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/compare"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// This file starts the background tasks that protect the store while the server runs. s.guard verifies the store's
// message blocks: its scrub reads all of them at a limited rate, and its watch checks each block that the server
// loads. If the server needs a damaged block, the stream is "frozen" on this node until a restart repairs it. The
// comparison finds replicas whose files are intact, but whose messages differ from their peers'.

// start launches the tasks that watch the store and the clock, and answers other nodes' requests about this node's
// replicas and time.
func (s *storage) start(ctx context.Context, tasks *supervisor.Group, r *runningParts) error {
	srv, nc := r.server.NATS, r.Control
	// Take a snapshot on the leader when a follower is slow to drop its uncommitted entries. A task started with
	// GoOrFail stops the node if it returns an error.
	tasks.Go("catch-up", repair.NewCatchup(srv, s.log, s.metrics.Snapshots).Run)
	tasks.GoOrFail("scrub", func(ctx context.Context) error { return s.scrub(ctx, nc) })
	tasks.GoOrFail("store guard", func(ctx context.Context) error {
		return s.guard.Watch(ctx, nc, func() bool { return s.acceptsClients(r) }, streams.AccountControl, streams.AccountBus)
	})
	tasks.GoOrFail("repair of found damage", func(ctx context.Context) error { return s.restartForFoundDamage(ctx, nc) })
	if err := r.comparer.GuardScaleDowns(ctx); err != nil {
		return err
	}
	// These two tasks let a later start notice what a stream with one replica has lost.
	tasks.Go("synced ends", func(ctx context.Context) {
		s.guard.RecordSyncedEnds(ctx, streams.AccountControl, streams.AccountBus)
	})
	tasks.Go("inventory", func(ctx context.Context) {
		s.guard.KeepInventory(ctx, nc, func() bool { return s.evaluator.View().Data.Examined })
	})
	// Once the node serves, let work queues remove the messages that were acked just before a crash.
	tasks.GoOrFail("recheck of acks", func(ctx context.Context) error {
		return repair.RecheckAcks(ctx, srv, s.evaluator.isServing)
	})
	repairSub, err := nc.Subscribe(repair.Subject, s.guard.Answer)
	if err != nil {
		return fmt.Errorf("subscribe to repair requests: %w", err)
	}
	clockSub, err := nc.Subscribe(clock.Subject, func(m *nats.Msg) { s.clocks.Answer(s.evaluator.isServing, m) })
	if err != nil {
		return fmt.Errorf("subscribe to clock requests: %w", err)
	}
	tasks.GoOrFail("clock", func(ctx context.Context) error { return s.clocks.Watch(ctx, nc) })
	tasks.Go("expiry by a doubtful clock", func(ctx context.Context) { s.clocks.HoldExpiry(ctx, srv) })
	// A consumer leader whose clock was ahead leaves delivery times in the future, which would delay redeliveries.
	tasks.GoOrFail("times of deliveries", func(ctx context.Context) error { return s.clocks.CorrectDeliveries(ctx, srv) })
	context.AfterFunc(ctx, func() { _ = errors.Join(repairSub.Unsubscribe(), clockSub.Unsubscribe()) })
	return nil
}

// scrub verifies the store in the background, once the node is serving. If it finds damage, it waits until the cluster
// can spare this node and returns errScrubRestart, so that the node restarts and repairs the store.
func (s *storage) scrub(ctx context.Context, nc *nats.Conn) error {
	if !await.Until(ctx, time.Second, s.evaluator.isServing) {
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

// restartForFoundDamage is like scrub, for damage that the verification before a scale-down has found.
func (s *storage) restartForFoundDamage(ctx context.Context, nc *nats.Conn) error {
	select {
	case <-s.guard.DamageFound():
		if s.guard.WaitForTurn(ctx, nc) {
			return errScrubRestart
		}
	case <-ctx.Done():
	}
	return nil
}

// acceptsClients reports whether the node is serving clients. It turns false sooner than /readyz does, because the
// locks held by a frozen stream can stall the whole server.
func (s *storage) acceptsClients(r *runningParts) bool {
	const stalled = 5 * time.Second // without a successful write of the quorum probe, or a health evaluation
	ok, _ := s.evaluator.Traffic()
	return ok && !s.evaluator.stopping.Load() && r.probeAge() < stalled && time.Since(s.evaluator.View().At) < stalled
}

// compareReplicas starts comparing this node's replicas with their peers. It returns nil if the corruption policy is
// "ignore".
func (s *storage) compareReplicas(ctx context.Context, tasks *supervisor.Group, srv *embedded.Server,
	sys *nats.Conn) *compare.Comparer {
	// A mutant is a test build with a deliberate bug, which the harness must detect. These three lose messages.
	// The comparison would resync them, and the harness's checkers would have nothing to find.
	const seededLoss = mutant.Planted == mutant.AuditSkipped || mutant.Planted == mutant.RepairAlone ||
		mutant.Planted == mutant.ForgottenKept
	if s.cfg.OnCorruption == repair.PolicyIgnore || seededLoss {
		return nil
	}
	// The note about a wrong clock is still there if the start could not get the expired messages back.
	clockWasWrong, err := s.clocks.WasWrong()
	c := compare.New(compare.Config{
		Server: srv.NATS, SysConn: sys, Log: s.log, DataDir: s.cfg.DataDir, Keys: s.cfg.Encryption.keys(),
		// With the policy "halt", a replica that differs is reported but not resynced.
		AutoResync: s.cfg.OnCorruption != repair.PolicyHalt, Rate: s.cfg.ScrubRate, FullScanInterval: s.cfg.ScrubInterval,
		PeersUp: s.evaluator.peersUp, VerifyAhead: s.guard.VerifyAhead, OnHealthChange: s.evaluator.Kick,
		VerifyStream:    func(account, stream string) error { return s.guard.VerifyStream(ctx, account, stream) },
		Leadership:      srv.Leadership,
		AbsenceRecordOf: srv.LogReplay.Absences, OnEmptied: srv.LogReplay.ResetSourcePositions,
		Probation: srv.Probation, QuarantineDir: srv.QuarantineDir, MayHaveExpiredEarly: clockWasWrong || err != nil,
	})
	tasks.GoOrFail("comparison of replicas", c.Run)
	return c
}

// repairs describes what this start repaired or found lost, for the audit trail.
func (s *storage) repairs() []string {
	status := s.guard.Status()
	return printables(slices.Concat(status.Repaired, status.Lost))
}
