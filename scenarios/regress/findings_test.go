//go:build long

package regress_test

import (
	"flag"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

var (
	older     = flag.Bool("older", false, "also build older releases of nats-server, and repeat their findings")
	generated = flag.Bool("generated", false, "repeat the findings of the generator in place of the others")
	// Any change of the harness makes another run of a finding. So the tests repeat its faults.
	untilFailure = flag.Int("runs", 150, "of a finding, until it fails; the rarest does in about one of ten")
)

// withoutBug is how many runs must pass.
const withoutBug = 4

// avoided are the bugs of nats-server that membershipd must not have.
var avoided = []string{"clock-redelivery", "job-stays", "log-deleted", "member-refused", "update-crash"}

// TestFindings holds that the findings in testdata still fail. Those of membershipd are fixed, and must
// pass.
func TestFindings(t *testing.T) {
	if testing.Short() {
		t.Skip("builds both servers for the simulation")
	}
	files, err := filepath.Glob("testdata/*.json")
	if *generated {
		files, err = filepath.Glob("testdata/generated/*.json")
	}
	if err != nil || len(files) == 0 {
		t.Fatalf("%d findings: %v", len(files), err)
	}
	const daemon = "membershipd"
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		t.Run(name, func(t *testing.T) {
			f, err := explore.ReadFinding(file)
			if err != nil {
				t.Fatal(err)
			}
			if f.Build == daemon || slices.Contains(avoided, name) {
				mustPass(t, built.setup(t, explore.Target{Build: daemon, FailoverAfter: f.FailoverAfter}), f)
			}
			if f.Build == daemon {
				return
			}
			if *older || strings.HasSuffix(f.Build, "@"+program.LatestServer) {
				mustFail(t, built.setup(t, f.Target), f, file)
			}
		})
	}
}

// builds prepares each build once.
type builds map[string]explore.Setup

var built = builds{}

func (b builds) setup(t *testing.T, target explore.Target) explore.Setup {
	t.Helper()
	program.NeedSimulation(t)
	s, ok := b[target.Build]
	if !ok {
		var err error
		if s, err = explore.Prepare(t.Context(), target, nil); err != nil {
			t.Fatal(err)
		}
		b[target.Build] = s
	}
	s.Target = target
	return s
}

// mustPass gives the faults of a single server to all three nodes.
func mustPass(t *testing.T, s explore.Setup, f explore.Finding) {
	t.Helper()
	if f.Nodes == 1 {
		for _, step := range f.Steps {
			for _, node := range []cluster.NodeID{"n2", "n3"} {
				step.Target.Nodes = []cluster.NodeID{node}
				f.Steps = append(f.Steps, step)
			}
		}
	}
	for res, err := range explore.Variations(t.Context(), s, f.Run, withoutBug) {
		if err != nil || len(res.Failed) > 0 || !slices.Contains(res.Claims, f.Claim) {
			t.Fatalf("%s: of the claims %v these fail: %+v (%v)", s.Build, res.Claims, res.Failed, err)
		}
	}
}

func mustFail(t *testing.T, s explore.Setup, f explore.Finding, file string) {
	t.Helper()
	res, _ := explore.Replay(t.Context(), s, f, explore.Output{}) // the variations report an error
	if res.Hash == f.Hash && shown(res, f, file) != nil {
		return
	}
	for res, err := range explore.Variations(t.Context(), s, f.Run, *untilFailure) {
		same := shown(res, f, file)
		if same != nil && *update {
			err = s.Finding(res, *same).Write(file)
		}
		if err != nil {
			t.Fatal(err)
		}
		if same != nil {
			return
		}
	}
	t.Errorf("%s: none of %d runs fails with %s, and with its signature", s.Build, *untilFailure, f.Name())
}

// shown returns the failure that a file is kept for. It must have the signature of the known bug that
// links to the file.
func shown(res explore.Result, f explore.Finding, file string) *explore.Failure {
	known := bugs.Known()
	bug := slices.IndexFunc(known, func(b bugs.Bug) bool { return strings.HasSuffix(b.Facts().Link, file) })
	for i, failure := range res.Failed {
		if failure.Name() == f.Name() && (bug < 0 || res.Known(failure) == known[bug].ID) {
			return &res.Failed[i]
		}
	}
	return nil
}
