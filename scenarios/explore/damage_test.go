package explore_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
)

// The catalogue gives pick another meaning than findings always had.
func TestThePlanOfAFindingDamagesTheSameBit(t *testing.T) {
	f, err := explore.ReadFinding("testdata/lost-but-deleted.json")
	file := explore.FindingFile(t.TempDir(), "again")
	p, errPlan := f.Plan()
	if err := errors.Join(err, errPlan, f.Write(file)); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(p.Steps, func(s engine.StepSpec) bool {
		return strings.Contains(string(s.Args), `"bit":756324719`)
	}) {
		t.Errorf("the plan has the steps %v", p.Steps)
	}
	if again, err := explore.ReadFinding(file); err != nil || !slices.Equal(again.Lines(), f.Lines()) {
		t.Errorf("%q became %q (%v)", f.Lines(), again.Lines(), err)
	}
}
