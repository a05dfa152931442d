package engine

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Claims put tighter limits on write gaps if the build has membershipd's fast failover. The engine finds out
// whether it does, and with which timeout, from the metrics of a running node.
//
// A claim is a property that is checked after a run. Fast failover replaces a silent leader sooner than Raft's
// election timeout would.

// failoverMetric is exposed by every build that has fast failover, even if the feature is disabled.
const failoverMetric = "unibus_failover_campaigns_total"

// failoverAfterMetric matches the gauge of the builds that have --failover-after.
var failoverAfterMetric = regexp.MustCompile(`(?m)^unibus_failover_after_seconds(?:\{.*\})? (\S+)`)

// FastFailover reports whether all nodes run a build with fast failover, which must meet tighter limits. The result
// is valid once the cluster has converged for the first time.
func (r *Run) FastFailover() bool { return r.fastFailover }

// FailoverAfter returns how long a leader may be silent before it is replaced, as reported by the daemon. It is 700
// ms for a build without that setting, and is meaningful only if [Run.FastFailover] is true.
func (r *Run) FailoverAfter() time.Duration { return cmp.Or(r.failoverAfter, failover.ShortTimeout) }

// detectFailover sets r.fastFailover and r.failoverAfter from the first node's metrics. It fails if the node does
// not respond, because a guess could let a slow build pass under the looser limits. It does nothing if the nodes
// may run different builds.
func (r *Run) detectFailover(ctx context.Context) error {
	status := r.Cluster.Nodes()[0].Endpoints().Status
	// r.builds lists the other builds that steps switch to. Only membershipd has a status URL.
	mixed := r.Scenario.Mode.FromPreviousBuild || len(r.builds()) > 0
	if status == "" || mixed || r.Scenario.Observe.OutsideFaults { // an outside fault may already have hit the node
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, healthyTimeout)
	defer cancel()
	for {
		var err error
		if r.fastFailover, r.failoverAfter, err = readFailover(ctx, status); err == nil {
			return nil
		}
		if !await.Sleep(ctx, convergePoll) {
			return fmt.Errorf("find out whether the build has fast failover: %w", err)
		}
	}
}

// readFailover reads the metrics next to a node's status URL. The duration is 0 if the build does not report one.
func readFailover(ctx context.Context, status string) (fast bool, after time.Duration, _ error) {
	metrics, err := url.JoinPath(status, "../metrics")
	if err != nil {
		return false, 0, err
	}
	code, body, err := observe.Get(ctx, metrics)
	if err != nil {
		return false, 0, err
	}
	if code != http.StatusOK {
		return false, 0, fmt.Errorf("get %s: status %d", metrics, code)
	}
	if gauge := failoverAfterMetric.FindSubmatch(body); gauge != nil {
		after, err = time.ParseDuration(string(gauge[1]) + "s")
		if err != nil {
			return false, 0, fmt.Errorf("read %s: %w", metrics, err)
		}
	}
	if err := failover.Check(after); err != nil {
		return false, 0, fmt.Errorf("read %s: %w", metrics, err)
	}
	return bytes.Contains(body, []byte("\n"+failoverMetric)), after, nil
}
