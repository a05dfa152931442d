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

// recordingWindow keeps the fastest load below the limit of a record.
const recordingWindow = 500 * time.Millisecond

// RecordingRow compares one load through the recording proxy with a direct connection, in operations a
// second.
type RecordingRow struct {
	Load     string       `json:"load"`
	Recorded stats.Spread `json:"recorded"`
	Direct   stats.Spread `json:"direct"`
	Ratio    stats.Ratio  `json:"ratio"`
}

// Added is the time that recording adds to one operation.
func (r RecordingRow) Added() time.Duration {
	return time.Duration((1/r.Recorded.Median - 1/r.Direct.Median) * float64(time.Second))
}

// Recording measures what it costs to record an application, on one cluster of nats-server with TLS.
// Senders and receivers both pass the proxy.
func Recording(ctx context.Context, o Options) (rows []RecordingRow, err error) {
	o.Window = min(o.Window, recordingWindow)
	err = o.withCluster(ctx, cluster.Spec{Build: o.NATSServer, Sync: "2m"}, func(s *session) error {
		for _, l := range []load{{name: "one-request", run: requestReply(1)}, {name: "core-subscribe", run: coreSubscribe},
			{name: "js-publish-async", run: streamAsync}} {
			var recorded, direct []float64
			for round := range o.Rounds {
				with, failed := s.recorded(ctx, l, o.Window)
				without, err := l.run(ctx, s, o.Window)
				if err := errors.Join(failed, err); err != nil {
					return fmt.Errorf("%s: %w", l.name, err)
				}
				recorded, direct = append(recorded, with), append(direct, without)
				o.Note("round %d of %d, %-16s %.0f/s recorded, %.0f/s direct", round+1, o.Rounds, l.name, with, without)
			}
			rows = append(rows, RecordingRow{l.name, stats.SpreadOf(recorded), stats.SpreadOf(direct),
				stats.Paired(recorded, direct, stats.Confidence)})
		}
		return nil
	})
	return rows, err
}

// recorded runs a load on new connections through a tap.
func (s *session) recorded(ctx context.Context, l load, d time.Duration) (rate float64, err error) {
	rec, _ := history.NewRecorder(io.Discard) // it takes every write
	opts := tap.Options{Recorder: rec, Host: "127.0.0.1"}
	if opts.TLS, err = tap.TLS(s.cluster.(cluster.Secured).Trust(), opts.Host); err != nil {
		return 0, err
	}
	t, _ := tap.New(opts) // it has no rules
	defer t.Close()
	through, err := connect(ctx, s.cluster, s.key, func(n cluster.Node) (string, error) {
		in, err := t.Instance(string(n.ID()), func() []tap.Node { return tap.Nodes([]cluster.Node{n}) })
		if err != nil {
			return "", err
		}
		return in.URL()
	})
	if err != nil {
		return 0, err
	}
	defer through.close()
	rate, err = l.run(ctx, through, d)
	rec.Last(func(h *history.History) {
		if slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull }) {
			err = errors.New("the record is full, so a part was not recorded: use a shorter --window")
		}
	})
	return rate, err
}
