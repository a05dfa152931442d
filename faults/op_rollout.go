package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the operator action rollout, which restarts the selected nodes (the victims) as Kubernetes rolls
// out a StatefulSet of the official NATS Helm chart. By default each node gets a new address, and the next node is
// stopped as soon as the chart's probes pass. The code that stops, starts and verifies a node is shared with the
// action upgrade, in the embedded type restarts (op_upgrade.go).

// Defaults of the official NATS Helm chart.
const (
	helmGrace          = time.Minute      // terminationGracePeriodSeconds
	helmDelay          = 10 * time.Second // initialDelaySeconds of the probes
	helmStartupProbe   = "/healthz"
	helmReadinessProbe = "/healthz?js-server-only=true"
)

type rolloutParams struct {
	To          string   `json:"to" doc:"a release or build for the new pods"`
	Grace       Duration `json:"grace" wait:"true" doc:"time from the start of lame duck mode until SIGKILL"`
	Delay       Duration `json:"delay" wait:"true" doc:"time from a node's start until its first probe"`
	Probe       string   `json:"probe" doc:"the one path that must answer 200, in place of the Helm chart's two probes"`
	KeepAddress bool     `json:"keep_address" doc:"let the nodes keep their addresses"`
	Timeout     Duration `json:"timeout" wait:"true" doc:"how long each probe may take to succeed"`
}

func defineRollout() Definition {
	defaults := rolloutParams{Grace: Duration(helmGrace), Delay: Duration(helmDelay), Timeout: Duration(copyTimeout)}
	return defineAction(Definition{
		Name: "rollout", Traits: EndsProcess | traitWholeCluster,
		Doc: "replaces the nodes one at a time, last node first, like a Kubernetes rolling update",
		Mechanism: "lame duck mode, SIGKILL after the grace period, a new address, a start, then the Helm chart's startup " +
			"and readiness probes",
	}, defaults, func(p rolloutParams, c *console) (operation, error) {
		switch {
		case p.Probe != "" && !strings.HasPrefix(p.Probe, "/"):
			return nil, fmt.Errorf("probe must be a path such as %s", helmReadinessProbe)
		case p.Delay < 0:
			return nil, errors.New("delay must not be negative")
		}
		r := &rollout{restarts: newRollingRestart(c, p.To), rolloutParams: p}
		if !p.KeepAddress {
			c.needs = append(c.needs, cluster.CapAddresses)
			c.requires.DNS = true
		}
		return r, errors.Join(checkPositive("grace", p.Grace), checkPositive("timeout", p.Timeout))
	})
}

type rollout struct {
	restarts
	rolloutParams
}

// prepare refuses the action, before any node is stopped, if the victims cannot get new addresses. That takes DNS,
// because the other nodes must find a moved node by its name.
func (r *rollout) prepare(ctx context.Context) error {
	if err := r.restarts.prepare(ctx); err != nil || r.KeepAddress {
		return err
	}
	for _, n := range r.nodes {
		if _, ok := n.(cluster.Relocatable); !ok || !r.cluster.Spec().Layout().DNS {
			return refusef("%s cannot get another address here: set keep_address, or use another backend", n.ID())
		}
	}
	return nil
}

// perform replaces the victims from the highest ordinal down, as a StatefulSet does, and then verifies that each runs
// a new process.
func (r *rollout) perform(ctx context.Context) error {
	for _, n := range slices.Backward(r.cluster.Nodes()) {
		if !slices.Contains(r.Victims, n.ID()) {
			continue
		}
		if err := r.replacePod(ctx, n); err != nil {
			return err
		}
	}
	return r.awaitEffect(ctx, effectTimeout, r.probe)
}

// replacePod restarts one node the way Kubernetes replaces a pod. It omits the SIGTERM that follows
// the chart's preStop hook, because nats-server ignores SIGTERM in lame duck mode.
func (r *rollout) replacePod(ctx context.Context, n cluster.Node) error {
	if err := r.stop(ctx, n, lameDuckSignal(r.cluster), time.Duration(r.Grace)); err != nil {
		return err
	}
	if pod, ok := n.(cluster.Relocatable); ok && !r.KeepAddress {
		address, err := pod.Relocate(ctx)
		if err != nil {
			return nodeError(n.ID(), "relocate", err)
		}
		r.notes[n.ID()] += ", at the new address " + address
	} else {
		r.notes[n.ID()] += ", at its old address"
	}
	if err := r.start(ctx, n); err != nil {
		return err
	}
	if !await.Sleep(ctx, time.Duration(r.Delay)) {
		return ctx.Err()
	}
	for _, url := range r.probeURLs(n.Endpoints()) {
		if err := r.awaitEffect(ctx, time.Duration(r.Timeout), probeHealth(n, url)); err != nil {
			return err
		}
	}
	return nil
}

// probeURLs returns the URLs that must return 200, one after the other, before the next node is replaced.
func (r *rollout) probeURLs(e cluster.Endpoints) []string {
	switch {
	case r.Probe != "":
		return []string{e.Monitor + r.Probe}
	case r.server().HasControlAPI(): // membershipd has its own readiness endpoint
		return []string{e.Ready}
	}
	return []string{e.Monitor + helmStartupProbe, e.Monitor + helmReadinessProbe}
}
