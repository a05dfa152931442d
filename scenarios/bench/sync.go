package bench

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/unibus/unibus/scenarios/internal/bench/syncbench"
)

// Syncs selects the benchmark that measures the cost of syncing every write. It compares membershipd with
// nats-server, both with sync_interval "always" and with the default interval.
type Syncs struct {
	Rows   []string        // empty means all
	Delays []time.Duration // latencies to add to each fsync; each delay yields one table
}

// Help returns a one-line description of each row.
func (Syncs) Help() string { return syncbench.Help() }

// Check returns an error if s is invalid or cannot be measured on this machine.
func (s Syncs) Check() error { return syncbench.Selection(s).Check() }

// Run runs the benchmark and writes the results to out as Markdown or JSON. It writes partial results after an
// error or cancellation. o.Backend must be the process backend.
func (s Syncs) Run(ctx context.Context, o Options, out io.Writer, asJSON bool) error {
	results, err := syncbench.Run(ctx, syncbench.Options{Backend: o.Backend, RunID: o.RunID, Membershipd: o.Membershipd,
		NATSServer: o.NATSServer, Rounds: o.Rounds, Window: o.Window, Note: o.Note}, syncbench.Selection(s))
	if len(results) == 0 {
		return err
	}
	if asJSON {
		return errors.Join(err, json.NewEncoder(out).Encode(results))
	}
	text := syncbench.Legend
	for _, r := range results {
		text += "\n" + r.Markdown()
	}
	_, writeErr := io.WriteString(out, text)
	return errors.Join(err, writeErr)
}
