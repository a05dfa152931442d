package membershipd

import (
	"context"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/compare"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// compareReplicas starts the comparison. It returns nil if the node verifies nothing.
func (d *Daemon) compareReplicas(ctx context.Context, tasks *sync.WaitGroup, srv *server.Server,
	sys *nats.Conn) *compare.Comparer {
	// The comparison would heal what these seeded bugs lose, and leave the checkers nothing to find.
	const seededLoss = mutant.Planted == mutant.AuditSkipped || mutant.Planted == mutant.RepairAlone ||
		mutant.Planted == mutant.ForgottenKept
	if d.cfg.OnCorruption == repair.PolicyIgnore || seededLoss {
		return nil
	}
	c := compare.New(compare.Config{
		Server: srv, System: sys, Log: d.log, DataDir: d.cfg.DataDir, Keys: d.cfg.Encryption.keys(),
		Heal: d.cfg.OnCorruption != repair.PolicyHalt, Rate: d.cfg.ScrubRate, Interval: d.cfg.ScrubInterval,
		Up: d.peersUp, VerifyAhead: d.guard.VerifyAhead, Changed: d.eval.Kick,
		Absences: d.server.keeper.Absences, Probation: d.server.probation,
		Diverged: d.server.diverged,
	})
	tasks.Go(func() { d.failOn(c.Run(ctx)) })
	return c
}

// catchUp helps a replica that has lost its leader during a catch-up.
func (d *Daemon) catchUp(ctx context.Context, stream string) {
	if n := d.running.Load(); n != nil && n.compare != nil {
		n.compare.CatchUp(ctx, stream)
	}
}

var (
	descDiffer     = gauge("replicas_differ", "Streams and consumers on this node that differ from other replicas.")
	descKept       = gauge("replicas_kept_files", "Files with messages that a healed replica had and its leader lacked.")
	descUncompared = gauge("replicas_uncompared", "Sequences whose contents this node is due to compare.")
	descHealed     = prometheus.NewDesc("unibus_replicas_healed_total", "Replicas that this node has healed.", nil, nil)
	descCompared   = prometheus.NewDesc("unibus_replicas_read_bytes_total", "Bytes read for comparisons.", nil, nil)
)

func collectReplicas(r health.Replicas, ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descDiffer, prometheus.GaugeValue, float64(r.Differ.Count))
	ch <- prometheus.MustNewConstMetric(descKept, prometheus.GaugeValue, float64(r.Kept.Count))
	ch <- prometheus.MustNewConstMetric(descUncompared, prometheus.GaugeValue, float64(r.Uncompared))
	ch <- prometheus.MustNewConstMetric(descHealed, prometheus.CounterValue, float64(r.Healed.Count))
	ch <- prometheus.MustNewConstMetric(descCompared, prometheus.CounterValue, float64(r.ReadBytes))
}
