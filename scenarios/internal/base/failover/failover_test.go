package failover_test

import (
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/sut/cluster"
)

func TestOnlyADaemonWithoutTheFlagChangesTheSetting(t *testing.T) {
	present := cluster.Build{Kind: cluster.Membershipd, TakesFailoverAfter: true}
	earlier, plain := cluster.Build{Kind: cluster.Membershipd}, cluster.Build{Kind: cluster.NATSServer}
	for _, c := range []struct {
		a, b  cluster.Build
		want  time.Duration
		notes int
	}{
		{earlier, present, failover.ShortTimeout, 1}, {present, earlier, failover.ShortTimeout, 1},
		{earlier, earlier, failover.ShortTimeout, 0}, {present, present, 0, 0}, {present, plain, 0, 0},
	} {
		var log strings.Builder
		failover.LogOverrides(&log, c.a, c.b)
		if got := failover.CommonTimeout(c.a, c.b); got != c.want || strings.Count(log.String(), "\n") != c.notes {
			t.Errorf("%#v: got %v and %q", c, got, &log)
		}
	}
}
