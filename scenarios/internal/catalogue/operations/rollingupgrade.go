package operations

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/upgrade"
	"github.com/unibus/unibus/sut/cluster"
)

const restartedOnly = "restarted-only"

// RollingUpgrade replaces the previous build node by node, the leader of the meta group last. On
// plain nats-server the newer version takes over the stores of the older one.
func RollingUpgrade(plain bool) engine.Scenario {
	s := engine.Scenario{
		Name: "rolling-upgrade", Family: "rolling-upgrade", Seconds: 35,
		Mode: engine.Mode{FromPreviousBuild: true},
		Doc: "every node is upgraded from the previous build under load, the meta leader last: " +
			"no acknowledged write is lost, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle},
	}
	if plain {
		s.Name, s.Mode.NegativeControl, s.Nightly = "rolling-upgrade-plain", true, true
		s.Doc = "plain nats-server is upgraded to the next minor version under load, one node at a time: " +
			"no acknowledged write is lost, and writes continue"
	}
	s.Steps = func(p *engine.Plan) []engine.Step {
		u := &upgrade.Rolling{}
		steps := append([]engine.Step{engine.Do("record the previous build", recordPrevious), engine.Mark("upgrade")},
			u.Restart(restartedOnly, false)...)
		for i := range p.Nodes() {
			steps = append(steps, u.Restart(fmt.Sprintf("%s%d", upgrade.Upgraded, i+1), true)...)
			steps = append(steps, engine.Hold("both builds in the cluster", upgrade.MixedFor),
				engine.MoreOps(traffic.OpsBetween))
		}
		return catalogue.UnderLoad(traffic.Writers(p), append(steps,
			waitfor.Evidence("upgraded"), engine.Mark("upgraded"))...)
	}
	s.Claims = upgradeClaims
	return s
}

func recordPrevious(_ context.Context, r *engine.Run) error {
	from := r.Settings.Previous[r.Build.Kind]
	r.Note("previous build", fmt.Sprintf("%s, version %s, %s", from.Source, from.Version, from.Digest))
	if from.StandsInFor != "" {
		r.NotExamined(fmt.Sprintf("An upgrade from %s. The nodes began with the present source and nats-server %s. "+
			"Name the deployed binary with --previous.", from.StandsInFor, from.Embeds))
	}
	return nil
}

func upgradeClaims(r *engine.Run) []reports.Claim {
	w := engine.Window("upgrade", "upgraded")
	wanted := [][2]string{{"after", "wanted"}}
	changed, servers := [][2]string{{"before", "after"}}, [2]string{"server_before", "server_after"}
	sentence := "Each node reports the new build, with a different nats-server version than before."
	if r.SameServer() {
		sentence = "Each node reports the new build, with the same nats-server version as before."
		wanted = append(wanted, servers)
	} else {
		changed = append(changed, servers)
	}
	cs := []reports.Claim{
		engine.Claim("upgraded", sentence,
			check.Measured{Names: []string{upgrade.Upgraded}, Min: 3, Nodes: 3, Same: wanted, Differ: changed}),
		engine.Claim("leader-last", "The meta leader is upgraded last.",
			check.Measured{Names: []string{upgrade.Upgraded + "1", upgrade.Upgraded + "2"}, Min: 2,
				Bounds: []check.Bound{check.Exactly("led_meta", 0)}}),
		engine.NegativeControl("restarted-only",
			"A node that was only restarted reports the new build. (Must fail: its binary was not replaced.)",
			check.CodeStillSame, check.Measured{Names: []string{restartedOnly}, Same: wanted, Differ: changed}),
		catalogue.WritesContinue("write-gap", catalogue.Writes{Window: w, MaxGap: upgrade.MaxGap, MinAcked: 100}),
		catalogue.WritersRecover(w),
		traffic.NoFalseReady(),
	}
	return append(cs, traffic.WriterClaims(r, 300, 200,
		check.Preconditions{MinOps: 800, Marks: []string{"upgrade", "upgraded"}})...)
}
