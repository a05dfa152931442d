package calls

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const (
	// copySubject is in the system account. The id of a node follows. Earlier releases do not answer.
	copySubject = "unibus.assignment.copy."

	// restorePoll is the pause between two looks at a restore for which a client waits.
	restorePoll = 10 * time.Millisecond
	// restoreStall is how long a restore may make no progress after its last chunk.
	restoreStall = time.Minute
	// copyGrace is how long a majority waits for the other replicas that answer.
	copyGrace = 2 * time.Second
	// copyPatience limits the wait for copies of a stream in files, because many clients give up after five seconds.
	// Such a stream survives crashes without them, but needs the node that has received it.
	copyPatience = 3 * time.Second
)

var (
	errDeposed = errors.New("the node that received the backup has lost the lead")
	errStopped = errors.New("the node that received the backup no longer runs the stream")
)

// restored is a stream whose backup this node has received. The server reports success at once, and only then tells
// the followers of the messages and the meta group of the consumers. A crash in between loses either.
type restored struct {
	*Guard

	name        streamName
	stream      *stream
	last        uint64          // sequence of the backup
	node        server.RaftNode // nil for a single replica
	term, index uint64          // of node, before it has told the followers
}

// answerOnceDurable withholds the server's next answer, that a restore has succeeded, until no crash can undo it.
func (g *Guard) answerOnceDurable(name streamName, s *stream, node server.RaftNode) {
	r := restored{Guard: g, name: name, stream: s, last: s.state().LastSeq, node: node}
	repeating, stop := context.WithTimeout(context.Background(), restoreStall)
	var err error
	if node == nil {
		err = s.saveConsumers()
	} else {
		r.term = node.Term()
		r.index, _, _ = node.Progress()
		r.repeatCatchUps(repeating)
	}
	g.unanswered.Store(name, func(answer seam.Answer) {
		defer stop()
		for _, step := range []func() error{r.awaitCommit, r.awaitConsumers, r.awaitCopies} {
			if err == nil {
				err = step()
			}
		}
		if err != nil {
			answer.Body = string(encode(server.ApiResponse{Type: server.JSApiStreamCreateResponseType,
				Error: server.NewJSStreamRestoreError(fmt.Errorf("%w; delete the stream, and restore again", err))}))
		}
		_ = answer.Send(g.srv) // it fails only if the server stops
	})
	seam.WithholdAnswers(g.srv, server.JSApiStreamCreateResponseType, g.withhold)
}

// saveConsumers writes their states now. The server does that later, and for a single replica no assignment has them.
func (s *stream) saveConsumers() (errs error) {
	s.ledgers.All(func(c seam.Ledger) {
		if state, err := c.Store().State(); err == nil { // else the consumer has stopped
			errs = errors.Join(errs, c.Store().ForceUpdate(state))
		}
	})
	return errs
}

// awaitCommit waits for the entry that tells the followers of the backup. Until then they can elect a leader of an
// empty stream.
func (r restored) awaitCommit() error {
	for r.node != nil && await.Sleep(context.Background(), restorePoll) {
		_, commit, _ := r.node.Progress()
		if r.node.State() != server.Leader || r.node.Term() != r.term { // a server that stops does not lead
			return errDeposed
		}
		if commit > r.index {
			break
		}
	}
	return nil
}

// awaitConsumers waits until the meta group has committed all consumers. A start deletes those that it has not.
func (r restored) awaitConsumers() error {
	var left []string
	r.stream.ledgers.All(func(c seam.Ledger) {
		if !c.Config().Direct {
			left = append(left, c.Name())
		}
	})
	return r.whileProgressing(func() (uint64, error) {
		left = slices.DeleteFunc(left, func(name string) bool { return !r.stream.replica.Unassigned(name) })
		if len(left) > 0 {
			return uint64(len(left)), fmt.Errorf("the meta leader does not assign the consumer %q", left[0])
		}
		return 0, nil
	})
}

// copyState is how far a node is with its replica.
type copyState struct {
	Assignments uint64 // index in the log of the meta group
	LastSeq     uint64
	Copying     bool
}

func (m *mender) copyState(name streamName) copyState {
	c := copyState{Assignments: m.js.Meta().Processed, Copying: true}
	if s := m.watch(name); s != nil && s.opened.Load() {
		c.LastSeq = s.state().LastSeq
		c.Copying = m.js.Replica(seam.Asset{Account: name.Account, Stream: name.Stream}).Copying
	}
	return c
}

// awaitCopies waits until a majority has the messages and the consumers, so that the stream outlives this node. It
// also waits a little for the rest: a node that learns of a consumer by a snapshot of the meta group lacks its state.
func (r restored) awaitCopies() error {
	js := r.assignments()
	if r.node == nil || js == nil {
		return nil
	}
	goal := copyState{Assignments: js.Meta().Commit, LastSeq: r.last}
	var followers []*follower
	for _, p := range r.node.Peers() {
		if p.ID != r.node.ID() {
			followers = append(followers, &follower{id: p.ID})
		}
	}
	began, lastMinority := time.Now(), time.Now()
	return r.whileProgressing(func() (progress uint64, _ error) {
		var asking sync.WaitGroup
		for _, f := range followers {
			asking.Go(func() { r.askFollower(f, goal) })
		}
		asking.Wait()
		have, all, coming := 1, 1+len(followers), false
		for _, f := range followers {
			progress += f.progress
			if f.complete {
				have++
			}
			coming = coming || !f.complete && f.deafSince.IsZero()
		}
		if have <= all/2 {
			lastMinority = time.Now()
		} else if !coming || time.Since(lastMinority) > copyGrace {
			return 0, nil
		}
		if r.stream.blocks != nil && time.Since(began) > copyPatience {
			r.log.Warn("a restored stream needs this node until other replicas have copied it", "account", r.name.Account,
				"stream", r.name.Stream)
			return 0, nil
		}
		return progress, fmt.Errorf("only %d of %d replicas have copied the backup", have, all)
	})
}

// follower is another replica of a restored stream.
type follower struct {
	id        string
	complete  bool
	progress  uint64
	deafSince time.Time // zero while it subscribes to copySubject
}

func (r restored) askFollower(f *follower, goal copyState) {
	sys := r.system.Load()
	if f.complete || sys == nil {
		return
	}
	switch has, err := ask[copyState](context.Background(), sys, copySubject+f.id, r.name); {
	case err == nil:
		f.complete = !has.Copying && has.LastSeq >= goal.LastSeq && has.Assignments >= goal.Assignments
		f.progress, f.deafSince = min(has.LastSeq, goal.LastSeq)+min(has.Assignments, goal.Assignments), time.Time{}
	case !errors.Is(err, nats.ErrNoResponders):
	case f.deafSince.IsZero() || !r.follows(f.id):
		f.deafSince = time.Now()
	default: // it runs an earlier release, and the commit is all that can be known
		f.complete = time.Since(f.deafSince) > copyGrace
	}
}

// follows reports whether a member of the stream's Raft group has answered lately.
func (r restored) follows(id string) bool {
	return slices.ContainsFunc(r.node.Peers(), func(p *server.Peer) bool {
		return p.ID == id && time.Since(p.Last) < copyGrace
	})
}

// whileProgressing calls look until it succeeds. It returns its error once progress stays the same for restoreStall.
func (r restored) whileProgressing(look func() (progress uint64, err error)) error {
	var before uint64
	for moved := time.Now(); ; await.Sleep(context.Background(), restorePoll) {
		progress, err := look()
		// Check this second: a stream that stops has no consumer left to wait for.
		if now := r.watch(r.name); now != r.stream || !r.srv.Running() {
			return errStopped
		}
		if progress != before {
			before, moved = progress, time.Now()
		}
		if err == nil || time.Since(moved) > restoreStall {
			return err
		}
	}
}
