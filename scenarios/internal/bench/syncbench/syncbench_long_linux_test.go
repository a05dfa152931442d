//go:build long

package syncbench

import (
	"errors"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

func run(t *testing.T, delay time.Duration, rows ...string) []Row {
	t.Helper()
	ours, errOurs := program.Resolve(t.Context(), "membershipd", program.Options{})
	plain, errPlain := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	if err := errors.Join(errOurs, errPlain); err != nil {
		t.Fatal(err)
	}
	backend := process.New(process.Options{Dir: t.TempDir()})
	results, err := Run(t.Context(), Options{Backend: backend, RunID: "test", Membershipd: ours, NATSServer: plain,
		Rounds: 1, Window: 200 * time.Millisecond, Note: t.Logf}, Selection{rows, []time.Duration{delay}})
	if err := errors.Join(err, backend.Close()); err != nil {
		t.Fatal(err)
	}
	if why := results[0].NotMeasured; why != "" {
		t.Skip(why)
	}
	return results[0].Rows
}

func TestEveryLoadRunsOnEveryServer(t *testing.T) {
	rows := run(t, 0)
	if len(rows) != len(loads) {
		t.Errorf("got %d rows, want %d", len(rows), len(loads))
	}
	for _, r := range rows {
		if min(r.Membershipd.ProcessorUS, r.NATSAlways.ProcessorUS, r.NATSDefault.ProcessorUS) <= 0 {
			t.Errorf("a server has no figure: %+v", r)
		}
	}
}

// A slow machine only lowers the rates.
func TestDelayReachesTheServers(t *testing.T) {
	const delay = 10 * time.Millisecond
	r := run(t, delay, "r1-one-client")[0]
	if limit := 1 / delay.Seconds(); max(r.Membershipd.Rate, r.NATSAlways.Rate, r.DiskLimit) > limit {
		t.Errorf("one client gets more than %.0f synced writes a second: %+v", limit, r)
	}
}
