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

// Subjects in the system account. The id of a node follows. Earlier releases do not answer.
const (
	reportSubject = "unibus.assignment.report."
	amendSubject  = "unibus.assignment.amend."
	answerWait    = time.Second
)

// report is what a node knows of its replica of a stream.
type report struct {
	Failed bool
	InUse  bool                 // it leads, or has had messages or consumers
	Config *server.StreamConfig // with which it ran last; nil if it has not
}

// amendment asks the meta leader for another assignment. It is void unless Group and From still hold.
type amendment struct {
	streamName

	Group    string
	From, To *server.StreamConfig // To is nil to withdraw the stream
	Consumer string               // if set, only this consumer is assigned again
}

func (m *mender) listen() error {
	return errors.Join(serve(m.sys, reportSubject+m.self, m.report), serve(m.sys, amendSubject+m.self, m.propose),
		serve(m.sys, leftSubject+m.self, m.hasLeft), serve(m.sys, logSubject+m.self, m.endOfLog),
		serve(m.sys, boundSubject+m.self, m.raft.Bound), serve(m.sys, copySubject+m.self, m.copyState))
}

// poll returns the reports of the replicas that answer, this one included.
func (m *mender) poll(ctx context.Context, a seam.Asset) (all []report) {
	for _, peer := range a.Peers {
		if r, err := ask[report](ctx, m.sys, reportSubject+peer, streamName{a.Account, a.Stream}); err == nil {
			all = append(all, r)
		}
	}
	return all
}

// report also prepares a failed replica for the assignment that follows.
func (m *mender) report(name streamName) (r report) {
	runs := m.watch(name) != nil
	m.js.With(name.Account, name.Stream, func(a seam.Assignment) {
		r.Failed = a.Err != nil
		if !runs {
			a.ForgetStoppedGroup()
		}
	})
	m.mu.Lock()
	s := m.streams[name]
	m.mu.Unlock()
	if s == nil || !s.opened.Load() {
		return r
	}
	r.Config = new(s.replica.Config())
	if runs {
		state, node := s.state(), s.replica.Node()
		r.InUse = state.LastSeq >= max(1, r.Config.FirstSeq) || state.Consumers > 0 || node == nil ||
			node.State() == server.Leader
	}
	return r
}

func (m *mender) amend(ctx context.Context, change amendment) error {
	meta := m.js.Meta().Node
	if meta == nil || meta.Leaderless() {
		return server.NewJSClusterNotAvailError()
	}
	proposed, err := ask[bool](ctx, m.sys, amendSubject+meta.GroupLeader(), change)
	if !proposed && err == nil && change.To == nil { // a leader that caught up by a snapshot knows of no restore
		change.To = change.From
		return m.amend(ctx, change)
	}
	if proposed {
		m.set.Count(workaround.FailedAssignment)
		m.log.Warn("a failed assignment is mended", "account", change.Account, "stream", change.Stream,
			"consumer", change.Consumer, "withdrawn", change.To == nil, "same_settings", sameSettings(change.From, change.To))
	}
	return err
}

func (m *mender) propose(change amendment) (proposed bool) {
	meta := m.js.Meta().Node
	if meta == nil || !m.srv.JetStreamIsLeader() {
		return false
	}
	m.js.With(change.Account, change.Stream, func(a seam.Assignment) {
		if change.appliesTo(a) {
			proposed = change.propose(meta, a) == nil
		}
	})
	return proposed
}

// appliesTo is false if the assignment has changed since. Only a restore may be withdrawn.
func (c amendment) appliesTo(a seam.Assignment) bool {
	if a.Group != c.Group || !sameSettings(a.Config, c.From) {
		return false
	}
	return c.To != nil || byRestore(a)
}

// propose proposes the stream's assignment, and then those of its consumers.
func (c amendment) propose(meta server.RaftNode, a seam.Assignment) error {
	if c.Consumer == "" {
		if err := a.Propose(meta, c.To); err != nil {
			return err
		}
	}
	if c.To == nil {
		return nil // the consumers go with their stream
	}
	return a.ProposeConsumers(meta, c.Consumer)
}

func sameSettings(a, b *server.StreamConfig) bool { return bytes.Equal(encode(a), encode(b)) }

func encode[T any](v T) []byte {
	b, _ := json.Marshal(v) // cannot fail
	return b
}

func serve[Q, A any](nc *nats.Conn, subject string, answer func(Q) A) error {
	_, err := nc.Subscribe(subject, func(msg *nats.Msg) {
		var question Q
		if json.Unmarshal(msg.Data, &question) == nil {
			_ = msg.Respond(encode(answer(question))) // the node asks again
		}
	})
	return err
}

func ask[A, Q any](ctx context.Context, nc *nats.Conn, subject string, question Q) (A, error) {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	return sysreq.JSON[A](ctx, nc, subject, question)
}
