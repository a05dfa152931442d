package regress_test

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/bugs"
	"github.com/unibus/unibus/sut/cluster/program"
)

var (
	update = flag.Bool("update", false, "rewrite the findings in testdata, so that they repeat exactly with this tree")
	older  = flag.Bool("older", false, "also build older releases of nats-server, and repeat their findings")
)

// Any change of the harness makes another run of a finding. So the tests repeat its faults.
const (
	untilFailure = 150 // runs; the rarest finding fails in about one of ten
	withoutBug   = 4
)

// avoided are the bugs of nats-server that membershipd must not have.
var avoided = []string{
	"clock-redelivery", "consumer-vanishes", "create-crash", "job-stays", "log-deleted", "member-refused",
	"update-crash",
}

// TestFindings holds that the findings in testdata still fail. Those of membershipd are fixed, and must
// pass.
func TestFindings(t *testing.T) {
	if testing.Short() {
		t.Skip("builds both servers for the simulation")
	}
	files, err := filepath.Glob("testdata/*.json")
	readme, errReadme := os.ReadFile("README.md")
	if err != nil || errReadme != nil || len(files) == 0 {
		t.Fatalf("%d findings: %v, %v", len(files), err, errReadme)
	}
	const daemon = "membershipd"
	built := builds{}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		t.Run(name, func(t *testing.T) {
			f, err := explore.ReadFinding(file)
			if err != nil {
				t.Fatal(err)
			}
			if f.Build == daemon || slices.Contains(avoided, name) {
				mustPass(t, built.setup(t, explore.Target{Build: daemon}), f)
			}
			if f.Build == daemon {
				return
			}
			if *older || strings.HasSuffix(f.Build, "@"+program.LatestServer) {
				mustFail(t, built.setup(t, f.Target), f, file)
			}
			if !strings.Contains(string(readme), file) {
				t.Error("README.md does not link to this finding")
			}
		})
	}
}

// builds prepares each build once.
type builds map[string]explore.Setup

func (b builds) setup(t *testing.T, target explore.Target) explore.Setup {
	t.Helper()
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
		for _, fault := range f.Faults {
			for _, fault.Node = range []int{2, 3} {
				f.Faults = append(f.Faults, fault)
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
	if res, err := explore.Replay(t.Context(), s, f, explore.Output{}); err == nil && res.Hash == f.Hash {
		mustRecognise(t, res, *res.Like(f.Failure), file)
		return
	}
	for res, err := range explore.Variations(t.Context(), s, f.Run, untilFailure) {
		same := res.Like(f.Failure)
		if same != nil && *update {
			err = s.Finding(res, *same).Write(file)
		}
		if err != nil {
			t.Fatal(err)
		}
		if same != nil {
			mustRecognise(t, res, *same, file)
			return
		}
	}
	t.Errorf("%s: none of %d runs fails with %s", s.Build, untilFailure, f.Name())
}

// mustRecognise holds that the signature of a known bug fits the finding that it links to.
func mustRecognise(t *testing.T, res explore.Result, f explore.Failure, file string) {
	t.Helper()
	for _, bug := range bugs.Known() {
		if strings.HasSuffix(bug.Link, file) && res.Known(f) != bug.ID {
			t.Errorf("%s is not recognised in: %s", bug.ID, f.Detail)
		}
	}
}
