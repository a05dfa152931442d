package calls

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file has the requests that the nodes' assignment monitors send to each other: collecting the
// state of a stream's replicas, and asking the meta leader for a new assignment. Requests and
// responses are JSON, and the field names are the keys, so renaming a field breaks clusters that run
// mixed releases.
//
// An assignment is the meta group's record of a stream or consumer. A node's assignment monitor (assignments.go)
// repairs the assignments that do not work there, mostly by having them proposed again, which makes the server retry.
// m.js.WithAssignment passes a stream's current assignment to a callback, and m.self is this node's Raft peer ID.

// Each subject is in the system account, and is followed by the peer ID of the node that should
// respond. Nodes that run earlier releases do not respond.
const (
	reportSubject = "unibus.assignment.report."
	amendSubject  = "unibus.assignment.amend."
)

const requestTimeout = time.Second

// replicaReport describes one node's replica of a stream.
type replicaReport struct {
	Failed bool                 // the node's assignment has an error
	InUse  bool                 // the replica leads, has consumers, or has ever stored a message
	Config *server.StreamConfig // the configuration with which the replica last ran; nil if it never ran
}

// amendment asks the meta leader to propose a new assignment. The leader ignores it unless Group and
// From still match the current assignment.
type amendment struct {
	streamName

	Group    string               // the name of the stream's Raft group
	From, To *server.StreamConfig // To is nil to delete the stream
	Consumer string               // if set, only this consumer is assigned again
}

// subscribe starts responding to the other nodes' requests.
func (m *assignmentMonitor) subscribe() error {
	return errors.Join(
		announceReplicaDefaults(m.sys, m.self), // must be first; see replica_count.go
		serve(m.sys, reportSubject+m.self, m.reportReplica),
		serve(m.sys, amendSubject+m.self, m.handleAmendment),
		serve(m.sys, leftGroupSubject+m.self, m.hasLeft),        // see voters.go
		serve(m.sys, logEndSubject+m.self, m.endOfLog),          // see voters.go
		serve(m.sys, logMatchSubject+m.self, m.raft.MatchLimit), // see memory_reset.go
		serve(m.sys, progressSubject+m.self, m.localProgress),   // see restore_confirm.go
	)
}

// collectReports returns the reports of the stream's replicas that respond, including the local replica.
func (m *assignmentMonitor) collectReports(ctx context.Context, a seam.Asset) (reports []replicaReport) {
	for _, peer := range a.Peers {
		if r, err := ask[replicaReport](ctx, m.sys, reportSubject+peer, streamName{a.Account, a.Stream}); err == nil {
			reports = append(reports, r)
		}
	}
	return reports
}

// reportReplica describes the local replica of a stream. If the replica is not running, it also clears
// the stopped Raft group from the assignment, so that the next assignment can start the replica.
func (m *assignmentMonitor) reportReplica(name streamName) (r replicaReport) {
	runs := m.streamFor(name) != nil
	m.js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) {
		r.Failed = a.Err != nil
		if !runs {
			a.ForgetStoppedGroup()
		}
	})
	m.mu.Lock()
	// Unlike streamFor, the map also has a replica that has stopped, with the configuration that it last ran.
	s := m.streams[name]
	m.mu.Unlock()
	if s == nil || !s.opened.Load() {
		return r
	}
	r.Config = new(s.replica.Config())
	if runs {
		state, node := s.state(), s.replica.Node()
		everStored := state.LastSeq >= max(1, r.Config.FirstSeq) // a new stream's LastSeq is just below FirstSeq
		leads := node == nil || node.State() == server.Leader    // without a Raft node, it is the only replica
		r.InUse = everStored || state.Consumers > 0 || leads
	}
	return r
}

// requestAmendment sends an amendment to the meta leader. It is not an error if the leader ignores the amendment.
func (m *assignmentMonitor) requestAmendment(ctx context.Context, change amendment) error {
	meta := m.js.Meta().Node
	if meta == nil || meta.Leaderless() {
		return server.NewJSClusterNotAvailError()
	}
	proposed, err := ask[bool](ctx, m.sys, amendSubject+meta.GroupLeader(), change)
	// A meta leader that caught up from a snapshot does not know that the stream came from a restore,
	// and declines to delete it. Assign the stream again instead.
	if !proposed && err == nil && change.To == nil {
		change.To = change.From
		return m.requestAmendment(ctx, change)
	}
	if proposed {
		m.workarounds.Count(workaround.FailedAssignment)
		m.log.Warn("a failed assignment is mended", "account", change.Account, "stream", change.Stream,
			"consumer", change.Consumer, "withdrawn", change.To == nil,
			"same_settings", sameConfig(change.From, change.To))
	}
	return err
}

// handleAmendment proposes an amendment if this node is the meta leader and the amendment still applies.
func (m *assignmentMonitor) handleAmendment(change amendment) (proposed bool) {
	meta := m.js.Meta().Node
	if meta == nil || !m.srv.JetStreamIsLeader() {
		return false
	}
	m.js.WithAssignment(change.Account, change.Stream, func(a seam.Assignment) {
		if change.appliesTo(a) {
			proposed = change.propose(meta, a) == nil
		}
	})
	return proposed
}

// appliesTo reports whether a is still the assignment that the amendment was made for. Only a stream
// that was assigned by a restore may be deleted.
func (c amendment) appliesTo(a seam.Assignment) bool {
	if a.Group != c.Group || !sameConfig(a.Config, c.From) {
		return false
	}
	return c.To != nil || assignedByRestore(a)
}

// propose proposes the stream's assignment followed by its consumers' assignments, or only the
// assignment of c.Consumer if that is set.
func (c amendment) propose(meta server.RaftNode, a seam.Assignment) error {
	if c.Consumer == "" {
		if err := a.Propose(meta, c.To); err != nil {
			return err
		}
	}
	if c.To == nil {
		return nil // deleting the stream deletes its consumers
	}
	return a.ProposeConsumers(meta, c.Consumer)
}

func sameConfig(a, b *server.StreamConfig) bool { return bytes.Equal(mustMarshal(a), mustMarshal(b)) }

func mustMarshal[T any](v T) []byte {
	b, _ := json.Marshal(v) // cannot fail
	return b
}

// serve responds to each JSON request on a subject with the result of handle.
func serve[Q, A any](nc *nats.Conn, subject string, handle func(Q) A) error {
	_, err := nc.Subscribe(subject, func(msg *nats.Msg) {
		var request Q
		if json.Unmarshal(msg.Data, &request) == nil {
			_ = msg.Respond(mustMarshal(handle(request))) // the requester retries
		}
	})
	return err
}

// ask sends a JSON request and waits at most requestTimeout for the response.
func ask[A, Q any](ctx context.Context, nc *nats.Conn, subject string, request Q) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return sysreq.JSON[A](ctx, nc, subject, request)
}
