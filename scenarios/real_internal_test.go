//go:build long

package scenarios

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/verify"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// short has every kind of step. Its bounds are low: the killed node may lead the bucket, whose next
// leader is elected late.
func short() engine.Scenario {
	return engine.Scenario{
		Name: "short", Family: "short", Doc: "a test's own", Only: cluster.Membershipd, Seconds: 30,
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			kill := catalogue.Phase("kill", faults.Kill(), catalogue.OrdersFollower())
			steps := kill.StepsFromInjection(engine.Hold("one node down", 2*time.Second), engine.MoreOps(100))
			return traffic.UnderLoad(traffic.Standard(p), append(steps, engine.MoreWrites(traffic.JobsStream, 12))...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return append(traffic.ConsumerClaims(),
				traffic.StreamIntact(20), engine.Converged(r), traffic.ReplicasAgree(r), traffic.NoFalseReady(),
				engine.FaultsInForce(r),
				traffic.KVLinearizable(r, 10), catalogue.WritesContinue("write-gap",
					catalogue.Writes{Window: engine.Window("kill", "kill-end"), MinAcked: 10}),
				engine.Claim("kv-durable", "Each key ends with its last acknowledged value.",
					check.KVDurable{Target: traffic.OrdersBucket, MinKeys: 2}),
				engine.Claim("control-durable", "Each setting ends with its last acknowledged value.",
					check.KVDurable{Target: traffic.Settings, MinKeys: 1}),
				engine.EnoughTraffic(check.Preconditions{MinOps: 100, MinBefore: 20, MinDuring: 10, MinAfter: 10,
					Drained: traffic.ReadBack(r)}),
			)
		},
	}
}

func TestExecuteOnProcesses(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real daemons")
	}
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("the daemon cannot be built without the go command")
	}
	sub, err := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	b := process.New(process.Options{Dir: tmp})
	set := engine.Settings{Backend: b, Build: sub, NATSServer: sub, RunID: "r1", Seed: 7, OutDir: t.TempDir(),
		Env: reports.Environment{Backend: process.Name, Clusters: 1}}
	began := time.Now()
	p, dir, err := engine.Execute(t.Context(), short(), set)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s in %v: %s", p.Status, time.Since(began).Round(time.Second), p.Why)
	if p.Status != reports.StatusPass {
		for _, c := range p.Claims {
			t.Logf("%s: %v: %s", c.Claim.ID, c.Result.Verdict, c.Result.Reason)
		}
		t.Errorf("the status is %s: %s", p.Status, p.Why)
	}
	if rep, err := verify.Bundle(dir); err != nil {
		t.Errorf("verify: %v: %v", err, rep.Problems)
	}
	for _, x := range p.SelfTests {
		if !x.Detected && !x.Skipped {
			t.Errorf("the checker of %s did not detect %s", x.Claim, x.Corruption)
		}
	}
	if logs, err := filepath.Glob(filepath.Join(dir, "logs", "*", "daemon.log")); err != nil || len(logs) != 3 {
		t.Errorf("logs: %v (%v), want 3", logs, err)
	}
	if err := b.Close(); err != nil {
		t.Errorf("close the backend: %v", err)
	}
	if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v (%v)", left, err)
	}
}
