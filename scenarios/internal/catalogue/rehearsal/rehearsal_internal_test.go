package rehearsal

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// Without hosts the rehearsal is not run, and no cluster is created.
func TestWithoutHosts(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, c := range map[string]struct {
		hosts func(context.Context) (cluster.Backend, error)
		why   string
	}{
		"no engine": {nil, "no container engine is available"},
		"no system": {func(context.Context) (cluster.Backend, error) {
			return nil,
				errors.New("debootstrap is not installed")
		},
			"debootstrap is not installed"},
	} {
		t.Run(name, func(t *testing.T) {
			b := &enginetest.Backend{T: t}
			got := enginetest.Execute(t.Context(), t, Scenario(), b, func(set *engine.Settings) {
				set.Build, set.Hosts = cluster.Build{Kind: cluster.Membershipd}, c.hosts
			})
			if got.Status != reports.StatusNotRun || !strings.Contains(got.Why, c.why) || len(b.Clusters) > 0 {
				t.Errorf("%s: %s; %d clusters", got.Status, got.Why, len(b.Clusters))
			}
		})
	}
}
