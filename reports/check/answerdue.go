package check

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides whether a request in wire form needs an answer from a healthy cluster. nats-server rightly leaves
// these requests unanswered:
//
//   - A publish that no stream acknowledges. It times out if a client subscribes to its subject and does not reply.
//   - A pull, an ack or a direct get whose recipient does not exist. Only the recipient answers those, whereas the meta
//     leader answers the other API calls about a missing stream or consumer.
//   - A request to a JetStream domain that does not exist.
//   - A request that races with a change of its recipient, such as a deletion.
//   - A pull that may wait for messages; see [wireRequests.pullDueAt].
//
// What exists is inferred from the server's responses to creations, updates and info requests, here called
// descriptions. If they leave a doubt, the request needs no answer.

// Values of [history.APICall.API].
const (
	apiPublish        = "PUBLISH"
	apiAck            = "ACK"
	apiPull           = "CONSUMER.MSG.NEXT"
	apiDirectGet      = "DIRECT.GET"
	apiCreateStream   = "STREAM.CREATE"
	apiUpdateStream   = "STREAM.UPDATE"
	apiDeleteStream   = "STREAM.DELETE"
	apiRestoreStream  = "STREAM.RESTORE"
	apiStreamInfo     = "STREAM.INFO"
	apiCreateConsumer = "CONSUMER.CREATE"
	apiCreateDurable  = "CONSUMER.DURABLE.CREATE"
	apiDeleteConsumer = "CONSUMER.DELETE"
	apiConsumerInfo   = "CONSUMER.INFO"
	apiPauseConsumer  = "CONSUMER.PAUSE"
	apiResetConsumer  = "CONSUMER.RESET"
)

// namesInCall has the number of stream and consumer names in the subject of each call that every supported release
// answers. No handler subscribes to a subject with more or fewer tokens.
var namesInCall = map[string]int{
	"INFO": 0, "STREAM.NAMES": 0, "STREAM.LIST": 0,
	apiCreateStream: 1, apiUpdateStream: 1, apiDeleteStream: 1, apiRestoreStream: 1, apiStreamInfo: 1,
	"STREAM.PURGE": 1, "STREAM.SNAPSHOT": 1, "STREAM.MSG.GET": 1, "STREAM.MSG.DELETE": 1,
	"CONSUMER.NAMES": 1, "CONSUMER.LIST": 1,
	apiCreateConsumer: 2, apiCreateDurable: 2, apiDeleteConsumer: 2, apiConsumerInfo: 2,
}

// listGathering is how long the meta leader waits for the leaders of the streams or consumers in a list, before it
// answers without them (nats-server's jsClusteredStreamListRequest).
const listGathering = 4 * int64(time.Second)

// An assetKey identifies a stream, or one of its consumers.
type assetKey struct{ account, stream, consumer string }

func (k assetKey) ofStream() assetKey { return assetKey{account: k.account, stream: k.stream} }

// assetConfig has the settings of a stream or a consumer that decide whether it answers.
type assetConfig struct {
	Subjects    []string        `json:"subjects"`
	NoAck       bool            `json:"no_ack"`
	AllowDirect bool            `json:"allow_direct"`
	Replicas    int             `json:"num_replicas"`
	Placement   json.RawMessage `json:"placement"`

	AckPolicy         string `json:"ack_policy"`
	MaxAckPending     int    `json:"max_ack_pending"`
	InactiveThreshold int64  `json:"inactive_threshold"`
	ReplayPolicy      string `json:"replay_policy"`
	PriorityPolicy    string `json:"priority_policy"`
	PauseUntil        string `json:"pause_until"`
}

// A description is a response with the configuration of a stream or a consumer.
type description struct {
	op     *history.Op
	isInfo bool // otherwise it answers a creation or an update
	config assetConfig
}

// An assetChange is a request that may have created, updated or deleted a stream or a consumer.
type assetChange struct {
	op        *history.Op
	removes   bool  // it deletes or replaces the asset, and a stream's consumers with it
	appliedBy int64 // when it can no longer take effect
	settledAt int64 // when the asset must answer again
}

// wireRequests indexes the requests in wire form of a history.
type wireRequests struct {
	disturbed    semantics.Spans
	descriptions map[assetKey][]description // in the order of their arrival
	changes      map[assetKey][]assetChange
	pulls        map[assetKey][]*history.Op
	paused       map[assetKey]bool // a client has asked to pause the consumer
	deliveredAt  map[string]int64  // by ack subject
	answeredAPIs map[string]bool   // the calls that got an answer, and that the server therefore knows
	hasJetStream map[string]bool   // by account
	domains      map[string]bool   // the API prefixes of the domains that have answered, and therefore exist
}

func newWireRequests(h *history.History, disturbed semantics.Spans) *wireRequests {
	w := &wireRequests{disturbed: disturbed, descriptions: map[assetKey][]description{},
		changes: map[assetKey][]assetChange{}, pulls: map[assetKey][]*history.Op{}, paused: map[assetKey]bool{},
		deliveredAt: map[string]int64{}, answeredAPIs: map[string]bool{}, hasJetStream: map[string]bool{"": true},
		domains: map[string]bool{"": true}}
	peers := map[assetKey]string{} // the latest requested settings that decide where the asset is
	for op := range operations(h, "", history.Sent, history.Received) {
		if op.Wire == nil || op.Outcome == history.Failed {
			continue
		}
		if op.Kind == history.Received {
			w.deliveredAt[op.Wire.Reply] = op.Invoke
			continue
		}
		call := parseCall(op.Key)
		key := assetKey{op.Wire.Account, call.Stream, call.Consumer}
		if len(op.Wire.Answers) > 0 && call.API != apiPublish {
			w.answeredAPIs[call.API] = true
			w.hasJetStream[key.account] = true
			w.domains[apiOfDomain.FindString(op.Key)] = true
		}
		switch call.API {
		case apiPull:
			w.pulls[key] = append(w.pulls[key], op)
			for _, m := range op.Wire.Answers {
				w.deliveredAt[m.Reply] = op.Invoke
			}
		case apiPauseConsumer:
			w.paused[key] = true
		case apiStreamInfo, apiConsumerInfo:
			w.addDescription(key, op, true /* isInfo */)
		case apiCreateStream, apiUpdateStream, apiCreateConsumer, apiCreateDurable:
			if call.Consumer == "" && strings.HasPrefix(call.API, "CONSUMER.") {
				continue // the server chooses a new name, so nothing else is affected
			}
			w.addDescription(key, op, false /* isInfo */)
			requested := requestedPeers(op)
			earlier, known := peers[key]
			peers[key] = requested
			if known && earlier != requested {
				w.addChange(key, assetChange{op: op}, semantics.Election)
			} else {
				w.addChange(key, assetChange{op: op}, 0)
			}
		case apiDeleteStream, apiDeleteConsumer:
			w.addChange(key, assetChange{op: op, removes: true}, semantics.MaxPropagationDelay)
		case apiResetConsumer:
			w.addChange(key, assetChange{op: op}, semantics.MaxPropagationDelay)
		case apiRestoreStream, "SNAPSHOT.RESTORE":
			w.addChange(key, assetChange{op: op, removes: true}, semantics.Election)
		}
	}
	return w
}

// requestedPeers returns the settings of a creation or an update that decide which nodes have the asset.
func requestedPeers(op *history.Op) string {
	var request struct {
		assetConfig
		OfConsumer assetConfig `json:"config"`
	}
	_ = json.Unmarshal([]byte(op.Wire.Data), &request) // the server refuses invalid JSON
	return fmt.Sprint(request.Replicas, request.OfConsumer.Replicas, string(request.Placement))
}

func (w *wireRequests) addDescription(key assetKey, op *history.Op, isInfo bool) {
	var response struct {
		Config *assetConfig `json:"config"`
	}
	if len(op.Wire.Answers) > 0 && json.Unmarshal([]byte(op.Wire.Answers[0].Data), &response) == nil &&
		response.Config != nil {
		w.descriptions[key] = append(w.descriptions[key], description{op, isInfo, *response.Config})
	}
}

// addChange adds a change after whose response the asset may be silent for the given time. A change without a response
// may take effect late.
func (w *wireRequests) addChange(key assetKey, c assetChange, settles int64) {
	c.appliedBy = max(c.op.Invoke, c.op.Complete)
	if len(c.op.Wire.Answers) == 0 {
		c.appliedBy += semantics.Election
	}
	c.settledAt = c.appliedBy + settles
	w.changes[key] = append(w.changes[key], c)
}

// answerDueAt returns when the answer to op, which timed out, was due. It returns false if op needed no answer before
// its timeout.
func (w *wireRequests) answerDueAt(op *history.Op) (dueAt int64, due bool) {
	call := parseCall(op.Key)
	key := assetKey{op.Wire.Account, call.Stream, call.Consumer}
	dueAt = op.Invoke
	if call.API != apiAck && !w.domains[apiOfDomain.FindString(op.Key)] {
		return dueAt, false
	}
	switch call.API {
	case apiPublish:
		return dueAt, w.streamAcknowledges(op)
	case apiPull:
		dueAt, due = w.pullDueAt(key, op)
	case apiAck:
		due = w.consumerConfirms(key, op)
	case apiDirectGet:
		stream := w.configAt(key, op)
		// A mirror may answer in place of the stream, so a change of any stream can drop the request.
		due = stream != nil && stream.AllowDirect && !w.racesWithAnyStream(op)
	case "STREAM.LIST", "CONSUMER.LIST":
		dueAt += listGathering
		fallthrough
	default:
		due = w.apiAnswers(call, key, op)
	}
	return dueAt, due && dueAt < op.Complete && !w.racesWithChange(key, op) && !w.racesWithChange(key.ofStream(), op)
}

// racesWithChange reports whether another request was changing the asset while op waited.
func (w *wireRequests) racesWithChange(key assetKey, op *history.Op) bool {
	return slices.ContainsFunc(w.changes[key], func(c assetChange) bool {
		return c.op != op && c.op.Invoke < op.Complete && op.Invoke < c.settledAt
	})
}

func (w *wireRequests) racesWithAnyStream(op *history.Op) bool {
	for key := range w.changes {
		if key.consumer == "" && w.racesWithChange(key, op) {
			return true
		}
	}
	return false
}

// configAt returns the configuration that the asset had when op arrived, or nil if the asset may not have existed.
func (w *wireRequests) configAt(key assetKey, op *history.Op) *assetConfig {
	descriptions := w.descriptions[key]
	next := slices.IndexFunc(descriptions, func(d description) bool { return d.op.Complete > op.Invoke })
	if next < 0 {
		next = len(descriptions)
	}
	if next == 0 {
		return nil
	}
	last := descriptions[next-1]
	if w.changedSince(key, last.op, op.Complete) {
		return nil
	}
	// A fault can destroy an asset, and the server deletes an inactive consumer. A later info rules both out.
	sinceDescribed := semantics.Between(last.op.Invoke, op.Invoke+semantics.MaxPropagationDelay)
	mayHaveExpired := last.config.InactiveThreshold > 0 &&
		sinceDescribed.To-sinceDescribed.From >= last.config.InactiveThreshold
	if mayHaveExpired || w.disturbed.Overlap(sinceDescribed) {
		stillExists := func(d description) bool {
			return d.isInfo && d.op.Invoke > op.Invoke && !w.changedSince(key, last.op, d.op.Complete)
		}
		if !slices.ContainsFunc(descriptions[next:], stillExists) {
			return nil
		}
	}
	return &last.config
}

// changedSince reports whether another request may have changed the asset between the request since and the time
// until.
func (w *wireRequests) changedSince(key assetKey, since *history.Op, until int64) bool {
	between := func(c assetChange) bool { return c.op != since && c.op.Invoke < until && since.Invoke < c.appliedBy }
	removedBetween := func(c assetChange) bool { return c.removes && between(c) }
	return slices.ContainsFunc(w.changes[key], between) || slices.ContainsFunc(w.changes[key.ofStream()], removedBetween)
}

// streamAcknowledges reports whether a stream had to answer a publish.
func (w *wireRequests) streamAcknowledges(op *history.Op) bool {
	if op.Wire.Get("Nats-Trace-Only") != "" {
		return false // the message is traced, but not delivered to the stream
	}
	if op.Wire.Get("Nats-Batch-Id") != "" && op.Wire.Get("Nats-Batch-Commit") == "" {
		return false // only the commit of an atomic batch is acknowledged
	}
	matches := func(filter string) bool { return history.Matches(filter, op.Key) }
	for key := range w.descriptions {
		if key.consumer != "" || key.account != op.Wire.Account {
			continue
		}
		if stream := w.configAt(key, op); stream != nil && slices.ContainsFunc(stream.Subjects, matches) {
			return !stream.NoAck && !w.racesWithChange(key, op)
		}
	}
	return false
}

// apiAnswers reports whether a call is one that the JetStream API answers whatever exists.
func (w *wireRequests) apiAnswers(call history.APICall, key assetKey, op *history.Op) bool {
	names, known := namesInCall[call.API]
	if call.API == apiPauseConsumer { // older releases lack it
		names, known = 2, w.answeredAPIs[call.API]
	}
	given := slices.DeleteFunc([]string{call.Stream, call.Consumer}, func(name string) bool { return name == "" })
	mayHaveFilter := call.API == apiCreateConsumer
	wellFormed := len(given) == names && (call.Rest == "" || mayHaveFilter) && !strings.ContainsAny(op.Key, "*>")
	// A server leaves the requests of an account without JetStream to the account's leaf nodes.
	if !known || !wellFormed || !w.hasJetStream[key.account] {
		return false
	}
	// While the server deletes an inactive consumer, the consumer has an assignment but no leader that could answer.
	expires := slices.ContainsFunc(w.descriptions[key], func(d description) bool { return d.config.InactiveThreshold > 0 })
	return !expires || w.configAt(key, op) != nil
}

// consumerConfirms reports whether a consumer had to confirm an ack. A consumer ignores an ack of a message that it
// does not remember having delivered, as after a reset.
func (w *wireRequests) consumerConfirms(key assetKey, op *history.Op) bool {
	consumer := w.configAt(key, op)
	deliveredAt, delivered := w.deliveredAt[op.Key]
	if consumer == nil || consumer.AckPolicy == semantics.AckNone || !delivered {
		return false
	}
	isPull := strings.HasPrefix(op.Wire.Data, "+NXT")
	return !isPull && !w.disturbed.Overlap(semantics.Between(deliveredAt, op.Invoke)) &&
		!w.changedSince(key, &history.Op{Invoke: deliveredAt}, op.Complete)
}

// pullRequest is the body of a pull.
type pullRequest struct {
	Batch     int   `json:"batch"`
	MaxBytes  int   `json:"max_bytes"`
	Expires   int64 `json:"expires"`
	NoWait    bool  `json:"no_wait"`
	Heartbeat int64 `json:"idle_heartbeat"`
}

func decodePull(op *history.Op) (r pullRequest) {
	if json.Unmarshal([]byte(op.Wire.Data), &r) != nil {
		_ = json.Unmarshal([]byte(op.Wire.Data), &r.Batch) // the short form, or an empty body
	}
	return r
}

// pullDueAt returns when the consumer had to end a pull, with the batch's last message or with a status. It returns
// false if the consumer may keep the pull open. The cases follow nats-server's processNextMsgRequest and
// processWaiting.
func (w *wireRequests) pullDueAt(key assetKey, op *history.Op) (dueAt int64, due bool) {
	consumer, request := w.configAt(key, op), decodePull(op)
	gotAnything := len(op.Wire.Answers) > 0
	switch {
	case consumer == nil:
		return 0, false
	case request.Heartbeat > 0 && !gotAnything: // beyond max_waiting, such a pull is dropped without a status
		return 0, false
	case request.MaxBytes > 0 && gotAnything: // older releases send no status if the messages fill max_bytes exactly
		return 0, false
	case consumer.ReplayPolicy == "original": // while it waits for a message's turn, the consumer expires no pull
		return 0, false
	case request.Expires > 0:
		return semantics.SaturatingAdd(op.Invoke, request.Expires), true
	}
	// A pull with no_wait and no expiry ends when the consumer reaches the end of its stream. It stays open while the
	// consumer holds messages back.
	paused := w.paused[key] || consumer.PauseUntil != ""
	atMaxAckPending := consumer.MaxAckPending > 0 && w.mostDeliveries(key, op) >= consumer.MaxAckPending
	hasPriorities := cmp.Or(consumer.PriorityPolicy, "none") != "none"
	holdsBack := paused || atMaxAckPending || hasPriorities
	return op.Invoke, request.NoWait && !holdsBack
}

// mostDeliveries returns an upper bound for the number of messages that the consumer had delivered when op timed out.
func (w *wireRequests) mostDeliveries(key assetKey, op *history.Op) (n int) {
	for _, pull := range w.pulls[key] {
		if pull.Invoke >= op.Complete {
			continue
		}
		if pull != op && pull.Outcome != history.OK { // its messages may have been lost on their way
			n += max(1, decodePull(pull).Batch)
			continue
		}
		for _, m := range pull.Wire.Answers {
			if m.Reply != "" {
				n++
			}
		}
	}
	return n
}
