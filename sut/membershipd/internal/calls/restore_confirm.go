package calls

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file delays the success response to a restore until a crash can no longer undo the restore
// (workaround RestoreCommit).
//
// nats-server responds as soon as the receiving node has the backup. Only afterwards does it tell the
// followers about the messages and the meta group about the consumers, so a crash in between loses one
// or the other. The response is therefore withheld until:
//   - the stream's Raft group has committed the entry that announces the backup (awaitCommit),
//   - the meta group has assigned every restored consumer (awaitConsumers), and
//   - a majority of the replicas have caught up (awaitReplicas).
//
// If a step fails, the client gets an error instead.
//
// The receiving node is the one to which the client uploads the backup. respondOnceDurable runs there just before
// the server responds. withholdRestoreResponse (restore.go) then intercepts the response, and hands it to the
// function that respondOnceDurable has registered.

const (
	// progressSubject is a prefix that, followed by a peer ID, asks a node for its replicaProgress.
	// The subject is in the system account. Nodes that run earlier releases do not respond.
	progressSubject = "unibus.assignment.copy."

	// restorePollInterval is the polling interval while a client waits for the response.
	restorePollInterval = 10 * time.Millisecond
	// restoreStallTimeout is how long a restore may make no progress after its last chunk.
	restoreStallTimeout = time.Minute
	// followerGrace is how long to wait for the remaining responsive followers once a majority has
	// caught up. It is also how long a follower may be silent and still count as connected.
	followerGrace = 2 * time.Second
)

var (
	errDeposed = errors.New("the node that received the backup is no longer the stream leader")
	errStopped = errors.New("the node that received the backup no longer runs the stream")
)

// receivedRestore is a restore whose backup this node has received, and whose client still waits for the response.
type receivedRestore struct {
	*Guard

	name    streamName
	stream  *stream
	lastSeq uint64          // the last sequence in the backup
	node    server.RaftNode // nil for a stream with one replica

	term, indexBefore uint64 // node's term and last log index before it announced the backup
}

// respondOnceDurable withholds the server's upcoming success response to a restore, and sends it, or
// an error, after the steps described above. If err is not nil, the restore has failed already.
func (g *Guard) respondOnceDurable(name streamName, s *stream, node server.RaftNode, err error) {
	r := receivedRestore{Guard: g, name: name, stream: s, lastSeq: s.state().LastSeq, node: node}
	catchUpCtx, stop := context.WithTimeout(context.Background(), restoreStallTimeout)
	if node != nil {
		r.term = node.Term()
		r.indexBefore, _, _ = node.Progress()
		r.watchCatchUps(catchUpCtx) // resends a follower's first catch-up request if the server drops it
	}
	responded := g.pendingRestores.beginPhase()
	g.restoreResponders.Store(name, func(answer seam.APIResponse) {
		defer stop()
		defer responded()
		if err == nil {
			err = r.awaitDurable()
		}
		if err != nil {
			answer.Body = string(mustMarshal(server.ApiResponse{Type: server.JSApiStreamCreateResponseType,
				Error: server.NewJSStreamRestoreError(fmt.Errorf("%w; delete the stream, and restore again", err))}))
		}
		_ = answer.Send(g.srv) // fails only if the server is shutting down
	})
	g.filterSends() // another node can hand a restore to this one before Start has run
}

// filterSends installs the filter for the server's own messages.
func (g *Guard) filterSends() {
	// nats-server answers a restore with the response type of a stream creation.
	seam.FilterSends(g.srv, server.JSApiStreamCreateResponseType, g.withholdRestoreResponse)
}

// awaitDurable waits for the three conditions at the top of this file.
func (r receivedRestore) awaitDurable() error {
	if err := r.awaitCommit(); err != nil {
		return err
	}
	if err := r.awaitConsumers(); err != nil {
		return err
	}
	if err := r.pendingRestores.checkConsumersKept(r.name); err != nil {
		return err
	}
	return r.awaitReplicas()
}

// saveConsumers writes the state of every consumer to its store now. The server would do so only
// later, and with one replica no assignment carries the state.
func (s *stream) saveConsumers() (errs error) {
	s.ledgers.All(func(c seam.Ledger) { // a Ledger is one of the stream's consumers on this node
		if state, err := c.Store().State(); err == nil { // else the consumer has stopped
			errs = errors.Join(errs, c.Store().ForceUpdate(state))
		}
	})
	return errs
}

// awaitCommit waits until the entry that announces the backup to the followers is committed. Until
// then, the followers could elect a leader whose stream is empty.
func (r receivedRestore) awaitCommit() error {
	for r.node != nil && await.Sleep(context.Background(), restorePollInterval) {
		_, commit, _ := r.node.Progress()
		if r.node.State() != server.Leader || r.node.Term() != r.term { // also true during shutdown
			return errDeposed
		}
		if commit > r.indexBefore { // the announcement follows r.indexBefore in the log
			break
		}
	}
	return nil
}

// awaitConsumers waits until the meta group has assigned all restored consumers. A restart would
// delete any consumer that has no assignment.
func (r receivedRestore) awaitConsumers() error {
	var unassigned []string
	r.stream.ledgers.All(func(c seam.Ledger) { // each local consumer
		if !c.Config().Direct { // the internal consumer of a mirror or source never gets an assignment
			unassigned = append(unassigned, c.Name())
		}
	})
	return r.retryWhileProgressing(func() (uint64, error) {
		unassigned = slices.DeleteFunc(unassigned, func(name string) bool { return !r.stream.replica.Unassigned(name) })
		if len(unassigned) > 0 {
			return uint64(len(unassigned)), fmt.Errorf("the meta leader has not assigned the consumer %q", unassigned[0])
		}
		return 0, nil
	})
}

// replicaProgress says how far a node has caught up with a restored stream. It is sent between nodes as JSON.
type replicaProgress struct {
	Assignments uint64 // the last meta log index that the node has applied
	LastSeq     uint64
	Copying     bool // the replica does not exist yet, or is still fetching messages
}

// localProgress responds to a request on progressSubject.
func (m *assignmentMonitor) localProgress(name streamName) replicaProgress {
	c := replicaProgress{Assignments: m.js.Meta().Processed, Copying: true}
	if s := m.openedStream(name); s != nil {
		c.LastSeq = s.state().LastSeq
		c.Copying = m.js.Replica(seam.Asset{Account: name.Account, Stream: name.Stream}).InStreamCatchUp
	}
	return c
}

// awaitReplicas waits until a majority of the replicas have the messages and the consumers, so that
// the stream survives the loss of this node. It then waits briefly for the other replicas, because a
// node that learns of a consumer from a meta snapshot does not get the consumer's state.
//
// Copying a large stream takes long, and has no deadline while it makes progress. The nats command waits an hour for
// this response. A client that gives up earlier knows that the outcome is unknown, which a success would hide.
func (r receivedRestore) awaitReplicas() error {
	js := r.assignments() // the server's view of the meta group
	if r.node == nil || js == nil {
		return nil
	}
	// A follower knows the restored consumers once it has applied the meta log up to the current commit index.
	goal := replicaProgress{Assignments: js.Meta().Commit, LastSeq: r.lastSeq}
	var followers []*follower
	for _, p := range r.node.Peers() {
		if p.ID != r.node.ID() {
			followers = append(followers, &follower{id: p.ID})
		}
	}
	majorityMissingAt := time.Now() // the last poll at which no majority had caught up
	return r.retryWhileProgressing(func() (progress uint64, _ error) {
		var requests sync.WaitGroup
		for _, f := range followers {
			requests.Go(func() { r.pollFollower(f, goal) })
		}
		requests.Wait()
		followersCaughtUp, stillCopying, progress := summarizeFollowers(followers)
		caughtUp, replicas := 1+followersCaughtUp, 1+len(followers) // including this node
		if caughtUp <= replicas/2 {
			majorityMissingAt = time.Now()
		} else if stillCopying == 0 || time.Since(majorityMissingAt) > followerGrace {
			return 0, nil
		}
		return progress, fmt.Errorf("only %d of %d replicas %s copied the backup", caughtUp, replicas,
			english.PluralWord(caughtUp, "has", "have"))
	})
}

// follower tracks the catch-up of another replica of a restored stream.
type follower struct {
	id                string
	complete          bool      // it has the messages and the consumers, or cannot be asked; see pollFollower
	progress          uint64    // grows as the follower catches up; used only to detect a stall
	noRespondersSince time.Time // zero while the follower subscribes to progressSubject
}

// summarizeFollowers counts the followers that have caught up, and the followers that may still do so because they
// are not known to be absent. It also returns the sum of their progress.
func summarizeFollowers(followers []*follower) (caughtUp, stillCopying int, progress uint64) {
	for _, f := range followers {
		progress += f.progress
		if f.complete {
			caughtUp++
		} else if f.noRespondersSince.IsZero() {
			stillCopying++
		}
	}
	return caughtUp, stillCopying, progress
}

// pollFollower asks a follower for its progress towards goal, and updates f.
func (r receivedRestore) pollFollower(f *follower, goal replicaProgress) {
	sys := r.sysConn.Load()
	if f.complete || sys == nil {
		return
	}
	switch got, err := ask[replicaProgress](context.Background(), sys, progressSubject+f.id, r.name); {
	case err == nil:
		f.complete = !got.Copying && got.LastSeq >= goal.LastSeq && got.Assignments >= goal.Assignments
		// Only changes of this sum matter. The caps keep new writes beyond the goal from looking like progress.
		f.progress = min(got.LastSeq, goal.LastSeq) + min(got.Assignments, goal.Assignments)
		f.noRespondersSince = time.Time{}
	case !errors.Is(err, nats.ErrNoResponders): // ask again at the next poll
	case f.noRespondersSince.IsZero() || !r.recentlySeen(f.id):
		// Start the grace period, and restart it for as long as the follower is silent in Raft too, and so is down.
		f.noRespondersSince = time.Now()
	default:
		// The follower takes part in Raft but has no subscription, so it runs an earlier release. The
		// commit is all that can be known about it.
		f.complete = time.Since(f.noRespondersSince) > followerGrace
	}
}

// recentlySeen reports whether a peer of the stream's Raft group has responded within followerGrace.
func (r receivedRestore) recentlySeen(id string) bool {
	return slices.ContainsFunc(r.node.Peers(), func(p *server.Peer) bool {
		return p.ID == id && time.Since(p.Last) < followerGrace
	})
}

// retryWhileProgressing calls try until it returns nil. If the progress that try reports stays the
// same for restoreStallTimeout, it returns try's error. It returns errStopped if the stream stops.
func (r receivedRestore) retryWhileProgressing(try func() (progress uint64, err error)) error {
	var lastProgress uint64
	for progressedAt := time.Now(); ; await.Sleep(context.Background(), restorePollInterval) {
		progress, err := try()
		// This check must follow try: a stopped stream has no consumers left to wait for, which looks
		// like success.
		if current := r.streamFor(r.name); current != r.stream || !r.srv.Running() {
			return errStopped
		}
		if progress != lastProgress {
			lastProgress, progressedAt = progress, time.Now()
		}
		if err == nil || time.Since(progressedAt) > restoreStallTimeout {
			return err
		}
	}
}
