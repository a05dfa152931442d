package selftest

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

func TestARunHasClaimsOnlyAboutItsOwnVariants(t *testing.T) {
	n1 := []cluster.NodeID{"n1"}
	second, third := variant{"second", "pause", n1, ""}, variant{"third", "kill", n1, ""}
	claims := func(r *engine.Run, later ...variant) (ids []string) {
		for _, c := range faultVariants(later).Claims(r) {
			ids = append(ids, c.ID)
		}
		return ids
	}

	r := enginetest.DryRun(t, faultVariants([]variant{second}), cluster.NATSServer, 1, false)
	first := claims(r)
	if got := claims(r, third, second); !slices.Equal(got, first) {
		t.Errorf("a run without notes has the claims %v, want %v", got, first)
	}

	if err := r.Steps[0].Do(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	added := slices.DeleteFunc(claims(r, third, second), func(id string) bool { return slices.Contains(first, id) })
	if want := []string{"fault-second", "noop-second"}; !slices.Equal(added, want) {
		t.Errorf("a run that planned one more variant gains the claims %v, want %v", added, want)
	}
}
