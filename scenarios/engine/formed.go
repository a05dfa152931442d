package engine

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	startPause     = 1500 * time.Millisecond
	formTimeout    = 15 * time.Second // healthy nodes need 1 to 5 s
	trialTimeout   = 6 * time.Second  // until the replicas of a first stream are current: 0.5 to 2 s
	formTries      = 5
	routePause     = 2 * time.Second  // a refused route is dialed again after one
	inspectTimeout = 12 * time.Second // for a definite answer about a stream

	trialStream = "TRIAL"
)

// StartUntilFormed starts the nodes in turn, and again until they form a cluster that can create a
// replicated stream. Reading the full health check of old releases can prevent that: see
// [cluster.Spec]. The history has a note about each failed start.
func StartUntilFormed() Step {
	return Do("start the nodes in turn until they form a cluster", func(ctx context.Context, r *Run) error {
		for try := 1; ; try++ {
			if err := r.startInTurn(ctx, startPause, cluster.IDs(r.Cluster)); err != nil {
				return err
			}
			problem := r.tryCluster(ctx)
			if ctx.Err() != nil {
				return interrupted(ctx)
			}
			if problem == "" || try == formTries { // the next step reports what is missing
				return nil
			}
			r.Note("no cluster was formed", fmt.Sprintf("start %d: %s", try, problem))
			if err := r.stopAll(ctx, syscall.SIGTERM); err != nil {
				return err
			}
		}
	}).As(StepSpec{Verb: verb.Form})
}

// tryCluster returns why the nodes do not form a cluster that can create a replicated stream, or
// "".
func (r *Run) tryCluster(ctx context.Context) string {
	limited, cancel := context.WithTimeout(ctx, formTimeout)
	p := observe.WaitConverged(limited, r.Cluster, observe.Want{})
	cancel()
	if !p.OK {
		return fmt.Sprintf("after %v, %s", formTimeout, p.Why)
	}
	if !await.Sleep(ctx, routePause) {
		return ""
	}
	for _, v := range observe.All(ctx, r.Cluster) {
		meta := observe.InDomain(faults.MetaGroup, observe.Domain(r.Scenario.Topology, v.Node))
		peers, _ := observe.Peers(ctx, r.Cluster, meta) // none for a node that is no member
		if len(peers) > 1 && slices.Contains(peers, v.Node) && v.MetaSize != len(peers) {
			return fmt.Sprintf("%s has a meta group of %d nodes", v.Node, v.MetaSize)
		}
	}
	limited, cancel = context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	if err := r.Env.TryStream(limited, trialStream); err != nil {
		return err.Error()
	}
	return ""
}

// SettleRoutes gives nodes that started together the time to close their duplicate routes.
func SettleRoutes() Step { return Hold("routes settle", routePause) }

// Names for [Inspect]: before the faults and after them.
const (
	Before = "before"
	After  = "after"
)

// Inspect records what the cluster reports about a stream: its existence, configuration and
// content. The claim [StreamKept] compares what was recorded as [After] with what was acknowledged.
func Inspect(when, stream string) Step {
	return Do("inspect "+stream+" "+when, func(ctx context.Context, r *Run) error {
		return r.Env.Inspect(ctx, when, stream, inspectTimeout)
	}).As(StepSpec{Verb: verb.Inspect, Label: when, Target: faults.Target{Stream: stream}})
}
