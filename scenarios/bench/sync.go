package bench

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"github.com/unibus/unibus/scenarios/internal/bench/syncbench"
)

// Syncs measures what it costs to sync every write, beside nats-server with and without that.
type Syncs struct {
	Rows   []string        // empty means all
	Delays []time.Duration // added to each sync; each makes one table
}

// Help describes each row in a line.
func (Syncs) Help() string { return syncbench.Help() }

// Check returns why this cannot be measured.
func (s Syncs) Check() error { return syncbench.Choice(s).Check() }

// Run needs the process backend. It prints Markdown or JSON, also after an error or the end of ctx.
func (s Syncs) Run(ctx context.Context, o Options, out io.Writer, asJSON bool) error {
	results, err := syncbench.Run(ctx, syncbench.Options{Backend: o.Backend, RunID: o.RunID, Membershipd: o.Membershipd,
		NATSServer: o.NATSServer, Rounds: o.Rounds, Window: o.Window, Note: o.Note}, syncbench.Choice(s))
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
	_, unwritten := io.WriteString(out, text)
	return errors.Join(err, unwritten)
}
