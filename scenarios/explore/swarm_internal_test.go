package explore

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

func swarmOf(t *testing.T, kind cluster.Kind, version string, opts Options) *swarm {
	t.Helper()
	var s Setup
	s.job.Build = cluster.Build{Kind: kind, Version: version}
	s.Build = s.job.Build.String()
	opts, _, err := s.complete(opts)
	if err != nil {
		t.Fatal(err)
	}
	return &swarm{Setup: s, opts: opts}
}

// Whatever a cluster draws comes back from a finding's file, and gives a plan that can run.
func TestTheSwarmDrawsEverything(t *testing.T) {
	t.Parallel()
	for _, kind := range []cluster.Kind{cluster.NATSServer, cluster.Membershipd} {
		opts := Options{Workloads: []string{load.JetStream, load.Publish, load.Append}}
		s, file := swarmOf(t, kind, program.LatestServer, opts), t.TempDir()+"/f.json"
		left := slices.Concat(Stages(), s.opts.Workloads,
			slices.DeleteFunc(s.possibleVariety(s.opts), func(name string) bool {
				return strings.HasPrefix(name, "feature ") || strings.HasPrefix(name, "theme ") // other tests draw these
			}))
		for seed := uint64(0); len(left) > 0 && seed < 1000; seed++ {
			r := s.draw(seed)
			run := Run{Start: r.Start, Reseeds: []Reseed{{}}}
			run.Steps = drawSteps(s.spaceOf(r), branchPoint{run: run}, seed)
			if calm := len(run.Steps) == 0; calm != r.Calm {
				t.Errorf("seed %d: Calm is %t, but the run has the faults %v", seed, r.Calm, run.Steps)
			}
			left = without(left, slices.Concat(varietyOf(r.Variant), r.Workloads, []string{r.Stage})...)
			f := Finding{Format: FindingFormat, Target: s.Target, Failure: Failure{Claim: "a", Code: "b"}, Run: run}
			f.FailoverAfter = s.failoverAfter()
			if err := f.Write(file); err != nil {
				t.Fatal(err)
			}
			if got, err := ReadFinding(file); err != nil || !reflect.DeepEqual(got, f) {
				t.Fatalf("got %+v, want %+v (%v)", got, f, err)
			}
			p := must(f.Plan())(t)
			if err := p.Check(); err != nil {
				t.Fatalf("seed %d: the plan of %+v cannot run: %v", seed, f.Run, err)
			}
			if planned, drawn := len(p.Settings) > 0, len(r.Settings) > 0; planned != drawn {
				t.Fatalf("seed %d: the plan has the settings %v, but the cluster drew %v", seed, p.Settings, r.Settings)
			}
			if want := s.layout(r.Start); !reflect.DeepEqual(p.Topology, want) {
				t.Fatalf("seed %d: the plan has the topology %+v, want %+v", seed, p.Topology, want)
			}
		}
		if len(left) > 0 {
			t.Errorf("%s: no cluster has drawn %v", kind, left)
		}
	}
}

func TestTheSwarmDrawsOnlyWhatIsPromised(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind    cluster.Kind
		version string
		opts    Options
		never   []string
	}{
		"an old release": {cluster.NATSServer, "v2.10.22", Options{}, []string{"meta-compact", "account-traffic"}},
		"no sync": {cluster.NATSServer, program.LatestServer, Options{Settings: []string{variant.PeriodicSync}},
			[]string{"power-failure", "torn-write", "fsync-error", "wipe"}},
		"only power failures": {cluster.NATSServer, program.LatestServer, Options{Verbs: []string{"power-failure"}},
			[]string{variant.PeriodicSync}},
		"the generator": {cluster.Membershipd, "", Options{Workloads: []string{load.JetStream}},
			[]string{"wipe", "damage", "clock-forward", "one", "gateways", "aes"}},
	} {
		s := swarmOf(t, c.kind, c.version, c.opts)
		for seed := range uint64(20) {
			r := s.draw(seed)
			if had := intersectNames(c.never,
				slices.Concat(s.spaceOf(r).UsableVerbs(), r.Settings, []string{r.Topology})); len(had) > 0 {
				t.Errorf("%s: a cluster has %v", name, had)
			}
		}
	}
}

func TestImpossibleVarietyIsRefused(t *testing.T) {
	var s Setup
	s.job.Build.Kind = cluster.Membershipd
	for _, opts := range []Options{{Topologies: []string{"leaf"}}, {Topologies: []string{"ring"}},
		{Settings: []string{"aes"}}, {Features: []string{"mqtt"}}} {
		if _, _, err := s.complete(opts); err == nil {
			t.Errorf("%+v is accepted", opts)
		}
	}
}

func TestDamageToPlainServersHasAWeakerPromise(t *testing.T) {
	s := swarmOf(t, cluster.NATSServer, program.LatestServer, Options{Verbs: []string{"damage"}})
	r := s.draw(1)
	if steps := drawSteps(s.spaceOf(r), branchPoint{run: Run{Start: r.Start}}, 1); !r.Corrupts || len(steps) == 0 {
		t.Errorf("%+v has the steps %v", r, steps)
	}
	panicked := Failure{Claim: engine.ExitsClaim, Code: check.CodePanicked}
	res := Result{Failed: []Failure{{Claim: "converged"}, panicked, {Claim: engine.ExitsClaim, Code: check.CodeExited}}}
	if res.keepPanicsAndHangs(); !slices.Equal(res.Failed, []Failure{panicked}) || len(res.notExamined) == 0 {
		t.Errorf("the result is %+v", res)
	}
}
