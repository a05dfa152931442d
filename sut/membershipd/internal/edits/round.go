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

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// An edit waits for an election or a backlog, but not until its client gives up.
const (
	retryFor   = 2 * time.Second
	retryPause = 100 * time.Millisecond
)

var errUnheld = errors.New("the stream has no leader that finishes its writes in time")

// round is the meta leader's side of the steps around some edits of a stream.
type round struct {
	*barrier
	target

	asked    []string // to hold, in any attempt
	replicas []string // that have answered both steps of the last attempt
	unaware  bool     // a node of the stream is up, and runs a release without the barrier
}

type answer struct {
	response

	node string
	err  error
}

// order makes calls between two writes of a stream, or refuses them.
func (b *barrier) order(ctx context.Context, t target, calls []edit) {
	workaround.FromContext(ctx).Count(workaround.EditBarrier)
	r := &round{barrier: b, target: t}
	defer r.release()
	risky := func(e edit) bool { return b.applies(e.risky, t, e.Call) }
	err := r.prepare(ctx, false)
	if err != nil && slices.ContainsFunc(calls, risky) {
		err = r.retry(ctx)
	}
	for _, c := range calls {
		if err == nil || !risky(c) {
			c.Proceed()
			continue
		}
		b.Log.Warn("an edit is refused", "account", t.Account, "stream", t.Stream, "error", err)
		why := *server.NewJSClusterNotAvailError()
		why.Description = fmt.Sprintf("cannot make this change safely: %v; nothing has changed, try again", err)
		c.Refuse(&why)
	}
	if meta := seam.MetaNode(b.Server); meta != nil {
		limited, cancel := context.WithTimeout(ctx, stepLimit)
		defer cancel()
		index, _ := drain(limited, meta)
		r.ask(limited, r.replicas, stepConfirm, index)
	}
}

// retry releases no hold between its attempts, so that a backlog shrinks.
func (r *round) retry(ctx context.Context) error {
	began, err := time.Now(), r.prepare(ctx, true)
	for err != nil && time.Since(began) < retryFor && await.Sleep(ctx, retryPause) {
		err = r.prepare(ctx, true)
	}
	if errors.Is(err, errUnheld) && r.unaware {
		r.Log.Warn("an edit goes on unordered: a node of the stream runs an earlier release", "stream", r.Stream)
		return nil
	}
	return err
}

// prepare takes the steps before an edit. Only with all does it wait for nodes that seem to be down.
func (r *round) prepare(ctx context.Context, all bool) error {
	ctx, cancel := context.WithTimeout(ctx, holdLimit-stepLimit)
	defer cancel()
	held, writable := r.hold(ctx, all)
	var nodes []string
	var index uint64
	for _, a := range held {
		nodes, index = append(nodes, a.node), max(index, a.Index)
	}
	var failed error
	r.replicas = nil
	for i, a := range r.ask(ctx, nodes, stepCheckpoint, index) {
		if !a.Replica {
			continue
		}
		r.replicas = append(r.replicas, a.node)
		if a.Failed {
			failed = fmt.Errorf("%s cannot make the stream durable", a.node) // its log says why
		}
		if !held[i].Unheld && !a.Unheld {
			writable = false
		}
	}
	if failed == nil && writable {
		return errUnheld
	}
	return failed
}

// hold returns the replicas that answer, and whether a majority may be running. Without one, the stream takes no
// writes, and may need the edit to start again.
func (r *round) hold(ctx context.Context, all bool) (replicas []answer, writable bool) {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	peers, up := r.assignment(r.target).Peers, r.Peers()
	var nodes []string
	for _, id := range peers {
		if node := r.js.NodeName(id); all || up[node] || node == r.Server.Name() {
			nodes = append(nodes, node)
		}
	}
	r.asked, r.unaware = append(r.asked, nodes...), false
	running := len(peers)
	for _, a := range r.ask(ctx, nodes, stepHold, 0) {
		gone := errors.Is(a.err, nats.ErrNoResponders)
		r.unaware = r.unaware || gone && up[a.node]
		if a.Replica {
			replicas = append(replicas, a)
		} else if a.err == nil || gone {
			running--
		}
	}
	return replicas, running > len(peers)/2
}

func (r *round) release() {
	body, _ := json.Marshal(request{r.target, stepRelease, 0}) // cannot fail
	slices.Sort(r.asked)
	for _, node := range slices.Compact(r.asked) {
		_ = r.System.Publish(subject(node), body) // a hold also ends by itself
	}
}

// ask returns the answers in the order of the nodes.
func (r *round) ask(ctx context.Context, nodes []string, s step, index uint64) []answer {
	answers := make([]answer, len(nodes))
	var all sync.WaitGroup
	for i, node := range nodes {
		all.Go(func() {
			resp, err := sysreq.JSON[response](ctx, r.System, subject(node), request{r.target, s, index})
			if err != nil && !errors.Is(err, nats.ErrNoResponders) { // it has stopped, or runs an earlier release
				r.Log.Warn("a node misses a step of an edit", "stream", r.Stream, "peer", node, "step", s, "error", err)
			}
			answers[i] = answer{resp, node, err}
		})
	}
	all.Wait()
	return answers
}
