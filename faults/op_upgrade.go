package faults

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the operator action upgrade, with which a scenario tests a rolling upgrade or downgrade. It
// restarts the selected nodes (the victims) one at a time with another binary, and waits for each to be ready before
// it stops the next. It implements the operation interface (op.go): prepare reads the initial state, perform makes the
// change, and probe reports whether the goal holds.

type upgradeParams struct {
	To       string   `json:"to" need:"true" doc:"a release such as v2.12.4, or a build; an older one downgrades"`
	LameDuck bool     `json:"lame_duck" doc:"stop each node in lame duck mode, not with SIGTERM"`
	Timeout  Duration `json:"timeout" wait:"true" doc:"how long each node may take to get ready"`
}

func defineUpgrade() Definition {
	// An upgrade has the same default timeout as actions that copy streams, because a node may have streams to recover
	// before it is ready.
	return defineAction(Definition{
		Name: "upgrade", Traits: EndsProcess | traitWholeCluster, Doc: "restarts the nodes one at a time with a " +
			"different build",
		Mechanism: "SIGTERM, then the backend starts the other binary; the node must be ready and report that release",
	}, upgradeParams{Timeout: Duration(copyTimeout)}, func(p upgradeParams, c *console) (operation, error) {
		if p.To == "" {
			return nil, errors.New("'to' is required: give a release such as v2.12.4")
		}
		return &upgrade{restarts: newRollingRestart(c, p.To), upgradeParams: p}, checkPositive("timeout", p.Timeout)
	})
}

type upgrade struct {
	restarts
	upgradeParams
}

func (u *upgrade) perform(ctx context.Context) error {
	sig, grace := syscall.SIGTERM, exitBound // grace is how long a node may take to exit
	if u.LameDuck {
		sig, grace = lameDuckSignal(u.cluster), lameDuckTimeout
	}
	for _, n := range u.nodes {
		if err := u.stop(ctx, n, sig, grace); err != nil {
			return err
		}
		if err := u.start(ctx, n); err != nil {
			return err
		}
		if err := u.awaitEffect(ctx, time.Duration(u.Timeout), probeHealth(n, n.Endpoints().Ready)); err != nil {
			return err
		}
	}
	return u.awaitEffect(ctx, effectTimeout, u.probe)
}

// restarts is the logic that upgrade and rollout share: every victim is restarted, optionally with
// a different build.
type restarts struct {
	*console // the action's access to the cluster; its awaitEffect method polls a probe until the goal holds

	to string // a key of Spec.Builds; "" keeps the build

	build  cluster.Build
	nodes  []cluster.Node
	before map[cluster.NodeID]cluster.State
	notes  map[cluster.NodeID]string // text to append to each node's probe detail
}

func newRollingRestart(c *console, to string) restarts {
	c.needs = []cluster.Capability{cluster.CapLifecycle}
	if to != "" {
		c.requires.Builds = []string{to}
	}
	return restarts{console: c, to: to, notes: map[cluster.NodeID]string{}}
}

// prepare records the victims' processes, for probe to compare with, and refuses a build that they cannot switch to.
func (r *restarts) prepare(ctx context.Context) (err error) {
	if r.nodes, r.before, err = r.runningVictims(ctx); err != nil || r.to == "" {
		return err
	}
	spec := r.cluster.Spec()
	var ok bool
	if r.build, ok = spec.Builds[r.to]; !ok {
		return refusef("the cluster was made without the build %s", r.to)
	}
	if r.build.Kind != spec.Build.Kind { // one is nats-server and the other membershipd
		return refusef("%s cannot take the place of %s", r.build, spec.Build)
	}
	for _, n := range r.nodes {
		if _, ok := n.(cluster.Replaceable); !ok {
			return nodeError(n.ID(), "replace the binary of", ErrUnsupported)
		}
	}
	return nil
}

// stop sends sig to a node, and kills the node if it has not exited within grace. A kill does not fail the action; it
// is noted for the report.
func (r *restarts) stop(ctx context.Context, n cluster.Node, sig syscall.Signal, grace time.Duration) error {
	if err := stopWithin(ctx, n, sig, grace); err != nil {
		return err
	}
	s, err := processState(ctx, n)
	if s.ExitCode == exitKilled {
		r.notes[n.ID()] += fmt.Sprintf(", the old process was killed after %v", grace)
	}
	return err
}

// start starts a stopped node with the new build.
func (r *restarts) start(ctx context.Context, n cluster.Node) error {
	if binary, ok := n.(cluster.Replaceable); ok && r.to != "" {
		if err := binary.Replace(ctx, r.build); err != nil {
			return nodeError(n.ID(), "replace the binary of", err)
		}
	}
	// Active network faults are applied again first. A node with a new address would otherwise bypass a partition.
	return r.startUnderActiveFaults(ctx, n)
}

// releasePattern matches the names of release builds, whose version /varz must confirm. Other
// builds may report any version.
var releasePattern = regexp.MustCompile(`^nats-server@v(\d+\.\d+\.\d+)$`)

// probe checks that every victim runs a new process and, for a release build, reports the expected
// version.
func (r *restarts) probe(ctx context.Context) (Observation, error) {
	return r.probeVictims(func(id cluster.NodeID) (Observation, error) {
		v, err := r.varz(ctx, id)
		if err != nil {
			return Observation{}, err
		}
		now, err := processState(ctx, cluster.Find(r.cluster, id))
		if err != nil {
			return Observation{}, err
		}
		wanted := releasePattern.FindStringSubmatch(r.build.Name()) // [1] is the version
		restarted := now.Running && !sameProcess(r.before[id], now.State)
		rightVersion := wanted == nil || wanted[1] == v.Version
		return probeResult(restarted && rightVersion,
			"%s runs nats-server %s as process %d%s", id, v.Version, now.PID, r.notes[id])
	})
}
