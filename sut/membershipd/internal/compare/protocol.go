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

// This file defines the protocol between Comparers: JSON requests and responses over NATS, in the system account.
// Nodes of different releases talk to each other, so never change or remove a JSON key or a verb.
//
// A Comparer is the part of each node that compares its stream and consumer replicas with those of the other nodes.
// It first surveys which sequences each replica has, and then reads digests, which are checksums or markers such as
// "absent", where they disagree (round.go). The other verbs serve repairs. Some JSON keys differ from their field
// names because the keys are released.

const (
	subjectPrefix   = "unibus.compare." // followed by the receiving node's peer ID
	responseTimeout = 10 * time.Second  // for each chunk of a response
	chunkSize       = 60 << 10          // below the smallest max_payload
	maxSpans        = 1000              // per request, so that a request fits in one message
)

// A verb is the type of a request.
type verb string

const (
	verbSurvey   verb = "survey"   // which sequences do you have?
	verbRead     verb = "read"     // what are your digests at these sequences?
	verbSuspect  verb = "suspect"  // check your replica at these sequences
	verbSnapshot verb = "snapshot" // to the leader: take a snapshot and send it
	verbFetch    verb = "fetch"    // send these messages, for a replica that lost its leader during a catch-up
	verbLend     verb = "lend"     // send these messages, for a merge of replicas that are all incomplete
	verbLogMatch verb = "bound"    // to the leader: how far can this follower's log match yours?
	verbChoose   verb = "choose"   // apply the operator's decision, or ask whether one is needed
	verbVerify   verb = "verify"   // is your replica fit to become the only one?
	verbMaxAge   verb = "max-age"  // what is your replica's max_age?

	verbEvictions verb = "evictions" // which of these sequences have the stream's limits evicted?
)

// A request asks a node about its replica of one Raft group.
type request struct {
	Verb       verb       `json:"verb"`
	Group      string     `json:"group"` // the Raft group's name, which changes if the stream is recreated
	After      watermark  `json:"after"` // the replica must have applied this much before it responds
	Spans      seqset.Set `json:"spans,omitempty"`
	Background bool       `json:"gently,omitempty"` // read only what Config.VerifyAhead has verified
	Brief      bool       `json:"brief,omitempty"`  // a survey may omit response.State

	Snapshot     seam.Position          `json:"snapshot,omitzero"` // verbFetch: the requester's snapshot
	Follower     seam.MatchLimitRequest `json:"follower,omitzero"` // verbLogMatch
	WantEvidence bool                   `json:"testify,omitempty"` // verbRead: include response.Evidence
	Chosen       string                 `json:"chosen,omitempty"`  // verbChoose: the chosen node's peer ID
}

// A response is the reply to a request. Which fields are set depends on the verb.
type response struct {
	Error string    `json:"error,omitempty"`
	At    watermark `json:"at"`              // covers everything that the response reflects
	First uint64    `json:"first,omitempty"` // a stream's first sequence
	// End is a stream's last sequence or a consumer's number of deliveries. For verbFetch and verbLend, it is the
	// last sequence that the response covers.
	End   uint64 `json:"end"`
	State []byte `json:"state,omitempty"` // a stream's sequences, encoded as in a Raft snapshot
	// Outstanding has the sequences that a consumer has yet to deliver or get an ack for. For verbEvictions, it
	// covers all of the stream's consumers on the responding node.
	Outstanding seqset.Set        `json:"owed,omitempty"`
	Digests     []byte            `json:"sums,omitempty"` // for the first requested sequences, digestSize bytes each
	BytesRead   int64             `json:"cost,omitempty"` // the cost of computing Digests
	Snapshot    seam.RaftSnapshot `json:"snapshot,omitzero"`
	Messages    []catchUpMessage  `json:"messages,omitempty"`

	Evidence      evidenceList    `json:"testimonies,omitempty"` // verbRead: one for each digest
	MergeMessages []diverged.Line `json:"lent,omitempty"`        // verbLend
	Bound         *seam.Position  `json:"bound,omitempty"`       // verbLogMatch

	// For verbRead.
	AcksBehind bool `json:"acks_behind,omitempty"` // the node may have missed acks that other replicas have applied
	Migrating  bool `json:"migrating,omitempty"`   // the group is being scaled or moved
	KnowsAcks  bool `json:"knows_acks,omitempty"`  // the group is migrating, but the node has all consumers' acks

	// For verbSurvey.
	Chosen   bool `json:"chosen,omitempty"`   // the operator has chosen this replica
	Differs  bool `json:"differs,omitempty"`  // the replica has a confirmed or suspected difference
	Outvoted bool `json:"outvoted,omitempty"` // the replica lost a final vote, and may not lead

	// For verbChoose.
	AwaitsDecision bool `json:"doubts,omitempty"` // the operator must choose a replica
	Forked         bool `json:"forked,omitempty"` // the replica's Raft log has forked

	// For verbVerify.
	Leads      bool   `json:"leads,omitempty"`      // a scale-down would keep this replica
	Unverified string `json:"unverified,omitempty"` // why the replica has not passed; "" if it has

	MaxAge time.Duration `json:"max_age,omitempty"` // for verbMaxAge

	MayHaveEvictions bool              `json:"evicts,omitempty"` // verbEvictions may have something to report
	Evictions        absence.Evictions `json:"evictions,omitzero"`
}

const digestSize = 8

func (resp response) digest(i int) uint64 {
	return binary.LittleEndian.Uint64(resp.Digests[i*digestSize:])
}

// A watermark is a point in everything that can add or remove a replica's messages: the relevant Raft logs, and the
// clock, by which messages expire.
type watermark struct {
	Commits map[string]uint64 `json:"commits,omitempty"` // commit index by Raft group
	Time    int64             `json:"time"`              // Unix nanoseconds
}

// advance raises each part of m to at least its value in to.
func (m *watermark) advance(to watermark) {
	m.Time = max(m.Time, to.Time)
	for group, index := range to.Commits {
		m.Commits[group] = max(m.Commits[group], index)
	}
}

// ask sends a request to the node with the given peer ID, which may be this node, and waits for the response. It
// returns nats.ErrNoResponders if the node is not listening.
func (c *Comparer) ask(ctx context.Context, node string, req request) (resp response, err error) {
	if node == c.self {
		return c.handle(ctx, req)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	chunks := make(chan *nats.Msg)
	inbox, err := c.SysConn.Subscribe(c.SysConn.NewInbox(), func(m *nats.Msg) {
		select {
		case chunks <- m:
		case <-ctx.Done():
		}
	})
	if err != nil {
		return resp, err
	}
	defer inbox.Unsubscribe() //nolint:errcheck // fails only on a closed connection
	body, _ := json.Marshal(req)
	if err := c.SysConn.PublishRequest(subjectPrefix+node, inbox.Subject, body); err != nil {
		return resp, err
	}
	var whole []byte
	// The size is unknown until the first chunk arrives; 1 makes the loop wait for that chunk.
	for size := uint64(1); uint64(len(whole)) < size; {
		select {
		case <-ctx.Done():
			return resp, ctx.Err()
		case <-time.After(responseTimeout):
			return resp, context.DeadlineExceeded
		case m := <-chunks:
			total, n := binary.Uvarint(m.Data)
			if n <= 0 { // an empty body is the server's "no responders" status
				return resp, nats.ErrNoResponders
			}
			size = total
			whole = append(whole, m.Data[n:]...)
		}
	}
	if err := json.Unmarshal(whole, &resp); err != nil || resp.Error == "" {
		return resp, err
	}
	return resp, errors.New(c.js.NodeName(node) + ": " + resp.Error)
}

// serveRequest handles a request from another node. The response can exceed max_payload, so it is sent in chunks,
// each prefixed with the total size as a uvarint.
func (c *Comparer) serveRequest(ctx context.Context, m *nats.Msg) {
	var req request
	var resp response
	err := json.Unmarshal(m.Data, &req)
	if err == nil {
		resp, err = c.handle(ctx, req)
	}
	if err != nil {
		resp = response{Error: err.Error()}
	}
	body, _ := json.Marshal(resp)
	for chunk := range slices.Chunk(body, chunkSize) {
		// If a chunk cannot be sent, the request fails and a later check repeats it.
		_ = m.Respond(append(binary.AppendUvarint(nil, uint64(len(body))), chunk...))
	}
}
