package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/cluster"
)

// recordingWindow caps the length of a measurement, so that the fastest load does not reach the limit on recorded
// traffic.
const recordingWindow = 500 * time.Millisecond

// RecordingRow compares a load's throughput through the recording proxy with its throughput on direct connections,
// in operations per second.
type RecordingRow struct {
	Load     string       `json:"load"`
	Recorded stats.Spread `json:"recorded"`
	Direct   stats.Spread `json:"direct"`
	Ratio    stats.Ratio  `json:"ratio"`
}

// Added returns the time that recording adds to one operation.
func (r RecordingRow) Added() time.Duration {
	return time.Duration((1/r.Recorded.Median - 1/r.Direct.Median) * float64(time.Second))
}

// Recording measures the overhead of the proxy that records an application's traffic, on one nats-server cluster
// with TLS. Both publishers and subscribers connect through the proxy.
func Recording(ctx context.Context, o Options) (rows []RecordingRow, err error) {
	o.Window = min(o.Window, recordingWindow)
	err = o.withCluster(ctx, cluster.Spec{Build: o.NATSServer, Sync: "2m"}, func(s *session) error {
		for _, l := range []load{{name: "one-request", run: requestReply(1)}, {name: "core-subscribe", run: coreSubscribe},
			{name: "js-publish-async", run: streamAsync}} {
			var recorded, direct []float64
			for round := range o.Rounds {
				recordedRate, err := s.runRecorded(ctx, l, o.Window)
				if err != nil {
					return fmt.Errorf("%s: %w", l.name, err)
				}
				directRate, err := l.run(ctx, s, o.Window)
				if err != nil {
					return fmt.Errorf("%s: %w", l.name, err)
				}
				recorded, direct = append(recorded, recordedRate), append(direct, directRate)
				o.Note("round %d of %d, %-16s %.0f/s recorded, %.0f/s direct", round+1, o.Rounds, l.name, recordedRate, directRate)
			}
			rows = append(rows, RecordingRow{Load: l.name, Recorded: stats.SpreadOf(recorded), Direct: stats.SpreadOf(direct),
				Ratio: stats.Paired(recorded, direct, stats.Confidence)})
		}
		return nil
	})
	return rows, err
}

// runRecorded runs l for d on new connections through the recording proxy (package tap), and returns the rate.
func (s *session) runRecorded(ctx context.Context, l load, d time.Duration) (rate float64, err error) {
	rec, _ := history.NewRecorder(io.Discard) // writing to io.Discard cannot fail
	opts := tap.Options{Recorder: rec, Host: "127.0.0.1"}
	if opts.TLS, err = tap.TLS(s.cluster.(cluster.Secured).Trust(), opts.Host); err != nil {
		return 0, err
	}
	t, _ := tap.New(opts) // only invalid rules cause an error, and there are none
	defer t.Close()
	proxied, err := connect(ctx, s.cluster, s.key, func(n cluster.Node) (string, error) {
		in, err := t.Instance(string(n.ID()), func() []tap.Node { return tap.Nodes([]cluster.Node{n}) })
		if err != nil {
			return "", err
		}
		return in.URL()
	})
	if err != nil {
		return 0, err
	}
	defer proxied.close()
	rate, err = l.run(ctx, proxied, d)
	// The proxy records an AppFull entry when it reaches its limit, after which the rate would be too high.
	rec.Last(func(h *history.History) {
		if slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull }) {
			err = errors.New("the recording hit its size limit and is incomplete: use a shorter --window")
		}
	})
	return rate, err
}
