package engine

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// failoverMetric is exposed by every build that has fast failover, also where that is switched off.
const failoverMetric = "unibus_failover_campaigns_total"

// FastFailover reports whether all nodes run a build with fast failover, which must keep tighter
// bounds. The run finds out when the cluster first converges.
func (r *Run) FastFailover() bool { return r.fastFailover }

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
		if r.fastFailover, err = hasFailoverMetric(ctx, status); err == nil {
			return nil
		}
		if !await.Sleep(ctx, convergePoll) {
			return fmt.Errorf("find out whether the build has fast failover: %w", err)
		}
	}
}

func hasFailoverMetric(ctx context.Context, status string) (bool, error) {
	metrics, err := url.JoinPath(status, "../metrics")
	if err != nil {
		return false, err
	}
	code, body, err := observe.Get(ctx, metrics)
	if err == nil && code != http.StatusOK {
		err = fmt.Errorf("get %s: status %d", metrics, code)
	}
	return bytes.Contains(body, []byte("\n"+failoverMetric)), err
}
