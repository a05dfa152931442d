package membershipd

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

const (
	defaultScrubRate     = 16 << 20
	minScrubRate         = 64 << 10
	defaultScrubInterval = 24 * time.Hour
)

// errTurn is repair.ErrDamaged where there is time for a lame duck.
var errTurn = fmt.Errorf("scrub: %w", repair.ErrDamaged)

// scrub stops the daemon when its store is damaged and the cluster can do without it.
func (d *Daemon) scrub(ctx context.Context, n *node) {
	serves := func() bool { return d.eval.View().Serves }
	if await.Until(ctx, time.Second, serves) && d.guard.Scrub(ctx) && d.guard.WaitForTurn(ctx, n.nc) {
		d.fail(errTurn)
	}
}

// takesClients gives up sooner than /readyz: the locks of a frozen stream can stall the whole server.
func (d *Daemon) takesClients() bool {
	const stalled = 5 * time.Second
	ok, _ := d.eval.Traffic()
	return ok && !d.stopping.Load() && d.probeAge() < stalled && time.Since(d.eval.View().At) < stalled
}

// noteCleanStop does not wait for a disk that hangs.
func (d *Daemon) noteCleanStop() {
	await.AtMost(stopGrace, func() {
		if err := d.guard.NoteCleanStop(); err != nil {
			d.log.Warn("cannot note the clean stop: the next start reads the whole store", "error", err)
		}
	})
}

// showRecovery shows how much the starting server has read, until stop is called. After a crash it may
// read the whole store, and does not tell how far it is.
func (d *Daemon) showRecovery(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	before, done := bytesRead(), make(chan struct{})
	go func() {
		defer close(done)
		defer d.guard.SetReason("")
		for before > 0 && await.Sleep(ctx, time.Second) {
			d.guard.SetReason(fmt.Sprintf("starting: the embedded server recovers the store (%d MiB read)",
				(bytesRead()-before)>>20))
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// bytesRead is how much this process has read, or 0 where the system does not tell.
func bytesRead() (n int64) {
	b, _ := os.ReadFile("/proc/self/io")
	_, _ = fmt.Sscanf(string(b), "rchar: %d", &n)
	return n
}

var (
	descScrubProgress = gauge("scrub_progress_ratio", "The part of the scrub's current or last pass that is done.")
	descScrubLast     = gauge("scrub_last_pass_timestamp_seconds", "When the whole store was last verified.")
	descScrubInterval = gauge("scrub_interval_seconds", "The pause between two passes; 0 if the scrub is off.")
	descUnverified    = gauge("store_unverified_bytes", "Blocks that the node verifies before the server reads them.")
	descScrubBytes    = prometheus.NewDesc("unibus_scrub_bytes_total", "Bytes that the scrub has read.", nil, nil)
)

// scrubCollector reports on the scrub.
type scrubCollector struct{ status func() health.Store }

// Describe implements prometheus.Collector.
func (c scrubCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

// Collect implements prometheus.Collector.
func (c scrubCollector) Collect(ch chan<- prometheus.Metric) {
	s := c.status().Scrub
	set := func(d *prometheus.Desc, v float64) { ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v) }
	set(descScrubProgress, s.Progress())
	set(descScrubLast, float64(max(s.LastPass.Unix(), 0)))
	set(descScrubInterval, s.IntervalSeconds)
	set(descUnverified, float64(s.UnverifiedBytes))
	ch <- prometheus.MustNewConstMetric(descScrubBytes, prometheus.CounterValue, float64(s.ReadBytes))
}
