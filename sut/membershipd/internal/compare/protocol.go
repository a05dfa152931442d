package compare

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

const (
	subject     = "unibus.compare." // and a node's id, in the system account
	answerLimit = 10 * time.Second  // for each chunk
	chunkSize   = 60 << 10          // below the least max_payload
	maxSpans    = 1000              // so that a request is one chunk
)

type verb string

const (
	survey   verb = "survey"   // which sequences do you have?
	read     verb = "read"     // what do you have at these sequences?
	suspect  verb = "suspect"  // compare yourself at these sequences
	snapshot verb = "snapshot" // to the leader
	fetch    verb = "fetch"    // send the messages at these sequences
	lend     verb = "lend"     // the same, for a merge
	bound    verb = "bound"    // to the leader: how far can this log match yours?
	choose   verb = "choose"   // an operator has chosen a replica

	evictions verb = "evictions" // which of these sequences have the limits removed?
)

// Nodes of different releases exchange requests and answers: only add fields.
type request struct {
	Verb   verb       `json:"verb"`
	Group  string     `json:"group"` // a stream that is created again has another one
	After  moment     `json:"after"`
	Spans  seqset.Set `json:"spans,omitempty"`
	Gently bool       `json:"gently,omitempty"` // read only what Config.VerifyAhead allows
	Brief  bool       `json:"brief,omitempty"`  // a survey may leave the State out

	Snapshot seam.Position `json:"snapshot,omitzero"` // of the replica that fetches
	Follower seam.Follower `json:"follower,omitzero"`
	Testify  bool          `json:"testify,omitempty"`
	Chosen   string        `json:"chosen,omitempty"` // the id of a node
}

type answer struct {
	Error    string            `json:"error,omitempty"`
	At       moment            `json:"at"`              // no earlier than all that the answer tells
	First    uint64            `json:"first,omitempty"` // a stream's first sequence
	End      uint64            `json:"end"`             // a stream's last sequence, a consumer's deliveries
	State    []byte            `json:"state,omitempty"` // of a stream, as in a Raft snapshot
	Owed     seqset.Set        `json:"owed,omitempty"`  // by a consumer, or by any of a stream
	Sums     []byte            `json:"sums,omitempty"`  // for the first sequences of the request
	Cost     int64             `json:"cost,omitempty"`  // in bytes
	Snapshot seam.RaftSnapshot `json:"snapshot,omitzero"`
	Messages []copied          `json:"messages,omitempty"`

	Testimonies testimonies     `json:"testimonies,omitempty"` // one for each sum
	Lent        []diverged.Line `json:"lent,omitempty"`
	Bound       *seam.Position  `json:"bound,omitempty"`
	AcksBehind  bool            `json:"acks_behind,omitempty"` // a consumer without a leader has not applied all acks
	Migrating   bool            `json:"migrating,omitempty"`   // it is being scaled or moved
	KnowsAcks   bool            `json:"knows_acks,omitempty"`  // it migrates, and has the acks of all consumers
	Chosen      bool            `json:"chosen,omitempty"`      // by an operator
	Differs     bool            `json:"differs,omitempty"`
	Doubts      bool            `json:"doubts,omitempty"` // it waits for an operator
	Forked      bool            `json:"forked,omitempty"`

	Evicts    bool              `json:"evicts,omitempty"` // it is worth asking for evictions
	Evictions absence.Evictions `json:"evictions,omitzero"`
}

const sumSize = 8

func (a answer) sum(i int) uint64 { return binary.LittleEndian.Uint64(a.Sums[i*sumSize:]) }

// moment covers everything that removes messages: Raft logs and the clock.
type moment struct {
	Commits map[string]uint64 `json:"commits,omitempty"` // by Raft group
	Time    int64             `json:"time"`
}

func (m *moment) advance(to moment) {
	m.Time = max(m.Time, to.Time)
	for group, index := range to.Commits {
		m.Commits[group] = max(m.Commits[group], index)
	}
}

// ask takes the id of a node, which may be this one.
func (c *Comparer) ask(ctx context.Context, node string, q request) (a answer, err error) {
	if node == c.self {
		return c.answer(ctx, q)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	chunks := make(chan *nats.Msg)
	inbox, err := c.System.Subscribe(c.System.NewInbox(), func(m *nats.Msg) {
		select {
		case chunks <- m:
		case <-ctx.Done():
		}
	})
	if err != nil {
		return a, err
	}
	defer inbox.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	body, _ := json.Marshal(q)
	if err := c.System.PublishRequest(subject+node, inbox.Subject, body); err != nil {
		return a, err
	}
	var whole []byte
	for size := uint64(1); uint64(len(whole)) < size; {
		select {
		case <-ctx.Done():
			return a, ctx.Err()
		case <-time.After(answerLimit):
			return a, context.DeadlineExceeded
		case m := <-chunks:
			total, n := binary.Uvarint(m.Data)
			if n <= 0 { // only the server answers without a body
				return a, nats.ErrNoResponders
			}
			size, whole = total, append(whole, m.Data[n:]...)
		}
	}
	if err := json.Unmarshal(whole, &a); err != nil || a.Error == "" {
		return a, err
	}
	return a, errors.New(c.js.NodeName(node) + ": " + a.Error)
}

// respond sends the answer in chunks. Each begins with the size of all.
func (c *Comparer) respond(ctx context.Context, m *nats.Msg) {
	var q request
	var a answer
	err := json.Unmarshal(m.Data, &q)
	if err == nil {
		a, err = c.answer(ctx, q)
	}
	if err != nil {
		a = answer{Error: err.Error()}
	}
	body, _ := json.Marshal(a)
	for chunk := range slices.Chunk(body, chunkSize) {
		_ = m.Respond(append(binary.AppendUvarint(nil, uint64(len(body))), chunk...)) // the node asks again
	}
}
