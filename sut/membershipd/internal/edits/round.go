package edits

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file is the meta leader's side of the barrier, which makes all replicas of a stream apply a configuration update
// (an edit) after the same write. A round has these steps, which each node executes in replica.go:
//
//	hold:       the stream leader stops proposing writes, and reports its commit index
//	checkpoint: each replica applies its log up to that index, and makes the result durable
//	            (the queued API calls now run, and propose their edits)
//	confirm:    each replica waits until it has applied the edits
//	release:    the stream leader resumes writes
//
// Without the barrier, a replica that applies a higher max_msgs late evicts messages that its peers keep. An edit is
// risky if it could lose messages in this way, and is refused if the hold or the checkpoint fails. It may proceed
// without the hold in two cases: if no majority of the replicas is running (see hold), and if one of the stream's nodes
// runs a version without the barrier (see retry).

// A round is retried so that it can outlast an election or a write backlog, but only briefly, so that the client gets
// a response before its request times out.
const (
	retryTimeout = 2 * time.Second
	retryDelay   = 100 * time.Millisecond
)

// Values for the parameter includeDown. The first attempt does not wait for nodes that appear to be down.
const (
	onlyNodesUp = false
	allNodes    = true
)

var errNotHeld = errors.New("the stream has no leader that finishes its writes in time")

// A round is one pass through the barrier, for one or more edits of a stream.
type round struct {
	*barrier
	target

	toRelease     []string // nodes that were sent stepHold in any attempt, and must be released
	toConfirm     []string // nodes whose replica answered both the hold and the checkpoint in the last attempt
	hasOldVersion bool     // one of the stream's nodes is up, but runs a version without the barrier

	cutoff expiryCutoff // sent with each step
}

// An answer is the outcome of a request to one node.
type answer struct {
	response

	node string
	err  error
}

// runRound runs the calls while the stream's writes are held. If the hold or the checkpoint fails, it refuses the
// risky calls and runs the others anyway.
func (b *barrier) runRound(ctx context.Context, t target, calls []edit) {
	workaround.FromContext(ctx).Count(workaround.ConfigUpdateBarrier)
	r := &round{barrier: b, target: t}
	defer r.release()
	// e.mayLoseMessages is a rule that looks at the stream's current assignment and at the request.
	risky := func(e edit) bool { return b.applies(e.mayLoseMessages, t, e.Call) }
	if stream := b.assignment(t); stream.Config != nil &&
		slices.ContainsFunc(calls, func(e edit) bool { return raisesMaxAge(stream, e.Body) }) {
		r.cutoff.MaxAge = stream.Config.MaxAge
	}
	err := r.prepare(ctx, onlyNodesUp)
	if err != nil && slices.ContainsFunc(calls, risky) {
		err = r.retry(ctx)
	}
	for _, c := range calls {
		if err == nil || !risky(c) {
			c.Proceed()
			continue
		}
		b.Log.Warn("a configuration update is refused", "account", t.Account, "stream", t.Stream, "error", err)
		apiErr := *server.NewJSClusterNotAvailError()
		apiErr.Description = fmt.Sprintf("cannot make this change safely: %v; nothing has changed, try again", err)
		c.Refuse(&apiErr)
	}
	if meta := seam.MetaNode(b.Server); meta != nil {
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		index, _ := drain(stepCtx, meta) // the meta log's commit index, once the edits are applied here
		r.ask(stepCtx, r.toConfirm, stepConfirm, index)
	}
}

// retry repeats prepare until it succeeds or retryTimeout has passed. It sends no release between attempts, so that a
// write backlog can shrink.
//
// A stream leader that runs a version without the barrier can never be held. If the stream has such a node, the edit
// proceeds without the hold.
func (r *round) retry(ctx context.Context) error {
	began := time.Now()
	err := r.prepare(ctx, allNodes)
	for err != nil && time.Since(began) < retryTimeout && await.Sleep(ctx, retryDelay) {
		err = r.prepare(ctx, allNodes)
	}
	if errors.Is(err, errNotHeld) && r.hasOldVersion {
		r.Log.Warn("applying an update without the edit barrier: one of the stream's nodes runs an earlier release",
			"stream", r.Stream)
		return nil
	}
	return err
}

// prepare runs the hold and checkpoint steps. It fails if a checkpoint fails, or if the stream may still be accepting
// writes. Nodes that appear to be down are asked only if includeDown is set.
func (r *round) prepare(ctx context.Context, includeDown bool) error {
	// The replicas end a hold by themselves after holdTimeout. Leave time to apply the edit.
	ctx, cancel := context.WithTimeout(ctx, holdTimeout-stepTimeout)
	defer cancel()
	holdAnswers, mayHaveQuorum := r.hold(ctx, includeDown)
	r.cutoff.At = latestSuspension(holdAnswers, time.Now())
	var nodes []string
	var commitIndex uint64 // the highest that any replica reports
	for _, a := range holdAnswers {
		nodes = append(nodes, a.node)
		commitIndex = max(commitIndex, a.Index)
	}
	var checkpointErr error
	leaderHeld := false
	r.toConfirm = nil
	for i, a := range r.ask(ctx, nodes, stepCheckpoint, commitIndex) {
		if !a.HasReplica { // the node has no replica, or did not answer
			continue
		}
		r.toConfirm = append(r.toConfirm, a.node)
		if a.CheckpointFailed {
			checkpointErr = fmt.Errorf("%s cannot make the stream durable", a.node) // its log says why
		}
		// Writes have stopped only if the same replica was the leader in both steps. A follower always sets HoldFailed.
		if !holdAnswers[i].HoldFailed && !a.HoldFailed {
			leaderHeld = true
		}
	}
	if checkpointErr == nil && mayHaveQuorum && !leaderHeld {
		return errNotHeld
	}
	return checkpointErr
}

// hold sends stepHold to the stream's nodes, and returns the answers of the nodes that have a replica.
// mayHaveQuorum reports whether a majority of the replicas may be running. Without a majority the stream accepts no
// writes, so no hold is needed, and the edit may be just what the stream needs in order to start again.
func (r *round) hold(ctx context.Context, includeDown bool) (replicas []answer, mayHaveQuorum bool) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	peers := r.assignment(r.target).Peers
	up := r.Peers() // the other nodes that appear to be up, by name
	var nodes []string
	for _, id := range peers {
		if node := r.js.NodeName(id); includeDown || up[node] || node == r.Server.Name() {
			nodes = append(nodes, node)
		}
	}
	r.toRelease = append(r.toRelease, nodes...)
	r.hasOldVersion = false
	const noIndex = 0 // a hold waits for no log entry
	// A replica counts as running unless its node is known not to have it, or has no subscriber. A timeout proves
	// nothing.
	running := len(peers)
	for _, a := range r.ask(ctx, nodes, stepHold, noIndex) {
		noResponders := errors.Is(a.err, nats.ErrNoResponders)
		if noResponders && up[a.node] { // the node runs, but does not subscribe to the steps
			r.hasOldVersion = true
		}
		if a.HasReplica {
			replicas = append(replicas, a)
		} else if a.err == nil || noResponders {
			running--
		}
	}
	return replicas, running > len(peers)/2
}

// release ends the hold on every node that was asked for one.
func (r *round) release() {
	body, _ := json.Marshal(request{target: r.target, Step: stepRelease}) // cannot fail
	slices.Sort(r.toRelease)
	for _, node := range slices.Compact(r.toRelease) {
		_ = r.SysConn.Publish(subject(node), body) // if this is lost, the hold times out
	}
}

// ask sends a step to the nodes in parallel, and returns their answers in the order of nodes.
func (r *round) ask(ctx context.Context, nodes []string, s step, index uint64) []answer {
	req := request{target: r.target, expiryCutoff: r.cutoff, Step: s, Index: index}
	answers := make([]answer, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			resp, err := sysreq.JSON[response](ctx, r.SysConn, subject(node), req)
			// Having no responders is expected of a node that has stopped or runs an earlier version.
			if err != nil && !errors.Is(err, nats.ErrNoResponders) {
				r.Log.Warn("a node misses a step of a configuration update", "stream", r.Stream, "peer", node, "step", s,
					"error", err)
			}
			answers[i] = answer{response: resp, node: node, err: err}
		})
	}
	wg.Wait()
	return answers
}
