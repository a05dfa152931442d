package simulated

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
)

func jobIn(dir string) Job {
	const experiment = `{"format": "unibus-plan/1", "name": "x", "command": "chaos run DIR/x.yaml", "doc": "with DIR",
"server": "DIR/server", "left_out": ["DIR/s.json has a colour"], "app": {"dir": "DIR"},
"config": {"Credentials": "DIR/user", "Logins": {"A": "DIR/user"}},
"topology": {"clusters": [{"nodes": [{"id": "n1", "build": "DIR/fork"}]}]},
"steps": [{"verb": "upgrade", "args": {"to": "DIR/fork"}},
  {"verb": "push-account", "args": {"credentials": "DIR/user"}}]}`
	return Job{Experiment: []byte(strings.ReplaceAll(experiment, "DIR", dir)), RunID: dir, Plan: reports.Plan{Run: dir},
		Env: reports.Environment{Kernel: dir}, Build: cluster.Build{Source: dir + "/server", Commit: dir},
		Files: map[string][]byte{dir + "/user": {1}}, Builds: map[string]cluster.Build{dir + "/fork": {Source: dir}}}
}

func TestNoPathEntersTheSimulation(t *testing.T) {
	one, _ := jobIn("/a").masked()
	other, _ := jobIn("/some/other folder").masked()
	a, _ := json.Marshal(one)
	b, _ := json.Marshal(other)
	p, err := plan.Parse(one.Experiment)
	if err != nil || string(a) != string(b) {
		t.Fatalf("the jobs differ (%v):\n%s\n%s", err, a, b)
	}
	if one.Files[p.Config.Credentials] == nil || one.Builds[p.Topology.Nodes()[0].Build].Source == "" {
		t.Errorf("the plan names what the job lacks: %s", a)
	}
	ev := reports.Evidence{Command: p.Command + " --seed 1", NotExamined: p.LeftOut}
	jobIn("/a").Unmask(&ev)
	if ev.Command != "chaos run /a/x.yaml --seed 1" || ev.NotExamined[0] != "/a/s.json has a colour" ||
		ev.Plan.Run != "/a" || ev.Env.Kernel != "/a" || ev.Build.Commit != "/a" {
		t.Errorf("the evidence lacks the real texts: %+v", ev)
	}
}
