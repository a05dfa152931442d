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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// failoverMetric is exposed by every build that has fast failover, also where that is switched off.
const failoverMetric = "unibus_failover_campaigns_total"

// failoverAfterMetric matches the gauge of the builds that have --failover-after.
var failoverAfterMetric = regexp.MustCompile(`(?m)^unibus_failover_after_seconds(?:\{.*\})? (\S+)`)

// FastFailover reports whether all nodes run a build with fast failover, which must keep tighter
// bounds. The run finds out when the cluster first converges.
func (r *Run) FastFailover() bool { return r.fastFailover }

// FailoverAfter is how long a leader may be silent before it is replaced, as the daemon states it. It is 700 ms
// for a build without that setting, and has no meaning without [Run.FastFailover].
func (r *Run) FailoverAfter() time.Duration { return cmp.Or(r.failoverAfter, failover.Short) }

// detectFailover fails if the node does not answer: a guess could give a slow build loose bounds.
func (r *Run) detectFailover(ctx context.Context) error {
	status := r.Cluster.Nodes()[0].Endpoints().Status
	mixed := r.Scenario.Upgrade || len(r.builds()) > 0
	if status == "" || mixed || r.Scenario.OutsideFaults { // such faults may have hit the node by now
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
	}
	if err := cmp.Or(err, failover.Check(after)); err != nil {
		return false, 0, fmt.Errorf("read %s: %w", metrics, err)
	}
	return bytes.Contains(body, []byte("\n"+failoverMetric)), after, nil
}
