package history

import (
	"fmt"
	"time"
)

// Outcome of an operation, in the sense of Jepsen: ok, fail, info.
type Outcome uint8

// The zero value is the one that claims nothing.
const (
	Unknown Outcome = iota // may or may not have taken effect, now or later
	OK                     // took effect between invoke and complete
	Failed                 // certainly did not take effect, and never will
)

var outcomeNames = [...]string{"unknown", "ok", "failed"}

// String is the name used in files.
func (o Outcome) String() string {
	if int(o) < len(outcomeNames) {
		return outcomeNames[o]
	}
	return fmt.Sprintf("outcome(%d)", uint8(o))
}

// MarshalText implements encoding.TextMarshaler.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler; an unknown word is an error.
func (o *Outcome) UnmarshalText(b []byte) error {
	for i, n := range outcomeNames {
		if n == string(b) {
			*o = Outcome(i)
			return nil
		}
	}
	return fmt.Errorf("unknown outcome %q", b)
}

// Kind of operation.
type Kind string

// Operations that workloads record. Target names the object in every case.
const (
	// JetStream publish; Key is the subject, Value the unique message id, Seq the ack's sequence
	Publish Kind = "publish"
	Put     Kind = "put"    // KV put, unconditional; Seq the new revision
	Create  Kind = "create" // KV create: only if the key does not exist; Seq the new revision
	Update  Kind = "update" // KV compare-and-set on Prev; Seq the new revision
	Delete  Kind = "delete" // KV delete, or purge if that is the Value; Seq the revision of the marker
	// KV read answered by the stream's leader; Value "" with Seq 0 means that the key does not
	// exist
	Get     Kind = "get"
	Direct  Kind = "direct"  // KV read by direct get: any replica may answer, no linearizability is claimed
	Request Kind = "request" // core request-reply; Value the unique request id
	// core publish, at most once; Value the unique id. OK means that the client flushed it to a
	// server.
	Send Kind = "send"
	// JetStream publish on a condition about the stream's end: its last sequence is Prev or, unless
	// After is "", its last message id is After
	Append Kind = "append"
	// an operation of the user's application, as it reports it, or a request to its health URL
	Call Kind = "call"
	Make Kind = "make" // a stream made: Target is the stream, Value how it is to be replicated ("R3")
	Drop Kind = "drop" // a stream deleted
	// a stream's durable consumers paused; Value is for how long, from the invocation on ("12s")
	Pause Kind = "pause"
	Purge Kind = "purge" // a stream purged of all messages before the sequence Prev
	Edit  Kind = "edit"  // a stream's limit changed to Prev messages
	// a message that the server is to publish at the time Due; Key is its subject then, Value the unique id
	Schedule Kind = "schedule"
	// a read of the first message of a stream from the sequence Prev on; Seq is 0 if there is none, and After the
	// message at the sequence before Prev, if the client has read it
	Lookup Kind = "lookup"
	// a publish to the subject Key that the stream must answer, and cannot store
	Probe Kind = "probe"
	// Access is one thing tried as a user at one node: Target is the user, Key the action and its
	// subject ("publish a.b", "login"), Value the public key that proved who it is. OK means that
	// it was allowed and had its effect, Failed that the node refused it.
	Access Kind = "access"
	// Admin is a call of membershipd's control API: Value has the method, the request and the answer, Key
	// the prefix of all names that it is about.
	Admin Kind = "admin"
)

// Op is one operation of one client. Exactly one attempt: a retry is a new Op (for a publish, with
// the same Value).
type Op struct {
	ID     int64  `json:"id"` // unique, in order of invocation
	Client string `json:"client"`
	Node   string `json:"node,omitempty"` // the node that the client was connected to when it invoked; "" for none
	Kind   Kind   `json:"kind"`
	// stream, bucket or subject. "control/settings" is membershipd's settings bucket through its
	// control API.
	Target string `json:"target"`
	Key    string `json:"key,omitempty"`   // subject or key
	Value  string `json:"value,omitempty"` // what was written, or what was read
	// the revision that an Update expects, or the last sequence that an Append does
	Prev uint64 `json:"prev,omitempty"`
	// the last message id that an Append expects; "" for one that expects a sequence
	After    string  `json:"after,omitempty"`
	TTL      int64   `json:"ttl,omitempty"`    // of a published message, in ns; 0 for none, -1 for "never"
	Bytes    int     `json:"bytes,omitempty"`  // of a published message, with subject and headers
	Rollup   string  `json:"rollup,omitempty"` // its header Nats-Rollup
	NoID     bool    `json:"no_id,omitempty"`  // it has no Nats-Msg-Id, so each attempt may store it
	Due      int64   `json:"due,omitempty"`    // of a Schedule, in the record
	Invoke   int64   `json:"invoke"`
	Complete int64   `json:"complete,omitempty"` // 0 when the client never got an answer before the run ended
	Outcome  Outcome `json:"outcome"`
	Seq      uint64  `json:"seq,omitempty"`     // sequence or revision that the server answered with
	Dup      bool    `json:"dup,omitempty"`     // the publish ack said that the message id was there already
	Applied  string  `json:"applied,omitempty"` // nodes that confirmed that the change is in force there: "n1,n3"
	// an answer that does not belong to the request, described; the outcome is then Unknown
	Answer string `json:"answer,omitempty"`
	// "timeout", "no-responders", "disconnected", "conflict", "nats:10077", or the error's text
	Err string `json:"err,omitempty"`

	Wire *Wire `json:"wire,omitempty"` // of the kinds [Sent], [Subscribe], [Unsubscribe] and [Received]
}

// Foreign begins the Value of a message that no test client sent. A hash of its payload follows.
const Foreign = "foreign:"

// Damaged begins the Value of a test client's message that was changed on its way.
const Damaged = "damaged:"

// Item is one message read back at the end, in stream order.
type Item struct {
	Target string `json:"target"`
	Seq    uint64 `json:"seq"`
	Key    string `json:"key,omitempty"`    // subject or key
	Value  string `json:"value"`            // message id or value; for a KV delete marker Deleted is set
	Del    bool   `json:"del,omitempty"`    // KV delete or purge marker
	Bytes  int    `json:"bytes,omitempty"`  // with subject and headers; 0 if they were not counted
	Rollup string `json:"rollup,omitempty"` // its header Nats-Rollup, where the bytes were counted
	// when the stream stored a message that a schedule fired, by its leader's clock; 0 for other messages
	Fired int64 `json:"fired,omitempty"`
	// when its own TTL ends, by its leader's clock; 0 for none. Only streams with an [Inventory] have it.
	Expires int64 `json:"expires,omitempty"`
}

// Drain is the end of reading one target back. A drain that is not Complete proves nothing about
// absence.
type Drain struct {
	Target   string `json:"target"`
	At       int64  `json:"at"`
	Complete bool   `json:"complete"`
	Items    int    `json:"items"`   // how many Item records belong to it
	First    uint64 `json:"first"`   // the stream's first and last sequence, from its leader
	Last     uint64 `json:"last"`    //
	Missing  int    `json:"missing"` // num_deleted: sequences between them that the leader does not have
	Err      string `json:"err,omitempty"`
}

// Delivery is one message that arrived at a consumer, subscriber or watcher.
type Delivery struct {
	Client string `json:"client"`
	Node   string `json:"node,omitempty"`
	Kind   string `json:"kind"`   // "pull", "push", "ordered", "watch", "core"
	Target string `json:"target"` // stream, bucket or subject
	// the durable consumer, where a stream has several
	Consumer string `json:"consumer,omitempty"`
	Key      string `json:"key,omitempty"`
	Value    string `json:"value"`           // message id
	Seq      uint64 `json:"seq,omitempty"`   // stream sequence or revision
	Bytes    int    `json:"bytes,omitempty"` // of the payload, for a consumer of the user's
	Count    uint64 `json:"count,omitempty"` // how often the server says that it delivered it (1 is the first time)
	// Pin is the server's name for the client that alone gets the messages of a priority group.
	Pin string `json:"pin,omitempty"`
	// Pending is how many messages the consumer had still to deliver, for a client that asked to get
	// some only while there are MinPending.
	Pending    uint64 `json:"pending,omitempty"`
	MinPending uint64 `json:"min_pending,omitempty"`
	// When the client made the pull that this answers, or its watch began. For a push delivery it is At,
	// if the client kept up with its subscription. It is 0 for other deliveries.
	Asked int64   `json:"asked,omitempty"`
	At    int64   `json:"at"`
	Acked int64   `json:"acked,omitempty"` // when a double ack was confirmed; 0 when it was not, or none was asked for
	Ack   Outcome `json:"ack"`             // outcome of the double ack: OK confirmed, Failed certainly not taken
	// what the client said instead of an ack: "nak" or "term"
	Said string `json:"said,omitempty"`
}

// Health is one poll of a node's own opinion.
type Health struct {
	Node  string `json:"node"`
	Probe string `json:"probe"` // "live", "ready" or "traffic", or ProbeLogin
	At    int64  `json:"at"`    // when the request was sent
	Took  int64  `json:"took"`  // until the answer, or until it was given up
	Code  int    `json:"code"`  // HTTP status; 0 for no answer at all
	// what the node said, cut to 300 bytes; only on change, "" repeats the last one
	Reason string `json:"reason,omitempty"`
}

// ProbeLogin is the Probe of a client that logs in, and leaves. The code is 200, 401 for a refusal, or
// 0.
const ProbeLogin = "login"

// Sources of a Replica.
const (
	SourceJsz       = "jsz"       // the running node's own monitoring
	SourceBlocks    = "blocks"    // the stream's files on the stopped node
	SourceConsumers = "consumers" // a durable consumer, in the running node's own monitoring
)

// Replica is one node's own copy of one stream, or of the state of one durable consumer. That has a
// Digest only.
type Replica struct {
	Node    string `json:"node"`
	Target  string `json:"target"` // ACCOUNT/STREAM or ACCOUNT/STREAM/CONSUMER
	At      int64  `json:"at"`
	Source  string `json:"source"`
	First   uint64 `json:"first"`
	Last    uint64 `json:"last"`
	Msgs    uint64 `json:"msgs"`
	Bytes   uint64 `json:"bytes"`
	Deleted int    `json:"deleted"` // sequences missing between first and last
	// "blocks": sha256 over (sequence, subject, header, payload) of every live message; "consumers":
	// the state in words
	Digest   string `json:"digest,omitempty"`
	Damaged  int    `json:"damaged"`          // "blocks": records whose own checksum is wrong
	Damage   string `json:"damage,omitempty"` // "blocks": what is wrong with the first of them
	Replicas int    `json:"replicas"`         // configured R
	Leader   string `json:"leader,omitempty"` // "jsz": who this node thinks leads
	Lag      uint64 `json:"lag,omitempty"`
	Err      string `json:"err,omitempty"` // the copy could not be read; nothing else is meaningful

	Members int `json:"members,omitempty"` // of the node's cluster, where they can change; else 0
	// EmptyBlocks of the Damaged are empty files. A server also leaves one when it compacts a block without messages.
	EmptyBlocks int `json:"empty_blocks,omitempty"`
	// BadRecords of the Damaged have a wrong checksum, or cannot be read. The rest is about whole blocks and index.db.
	BadRecords int `json:"bad_records,omitempty"`
}

// Conn is a change of a client's connection.
type Conn struct {
	Client string `json:"client"`
	At     int64  `json:"at"`
	State  string `json:"state"` // "connected", "disconnected", "reconnected", "closed"
	Node   string `json:"node,omitempty"`
	Err    string `json:"err,omitempty"`
}

// Stage of a fault, in the order in which a run goes through them.
type Stage string

// Stages of a fault. Each is an Event with Kind "fault".
const (
	StageAbsent  Stage = "absent"   // the probe before: not in force
	StageDecided Stage = "decided"  // the harness begins to inject
	StageInForce Stage = "in-force" // the probe says that it is in force
	StageHealing Stage = "healing"  // the harness begins to heal
	StageHealed  Stage = "healed"   // the probe says that it is gone
	StageNotSeen Stage = "not-seen" // the probe never saw it in force, or never saw it gone (Detail says which)
	StageStillOn Stage = "still-on" // a probe in the middle of the hold: still in force
	StageOthers  Stage = "others"   // the probe on other nodes: not in force there
)

// Event is anything else on the time axis.
type Event struct {
	At   int64  `json:"at"`
	Kind string `json:"kind"` // "mark", "phase", "fault", "leader", "converged", "node", "note", "measured"
	// a mark's unique name; a fault's name "kill[n2]#3"; a leader's group "meta" or "BUS/ORDERS"
	Name   string         `json:"name"`
	Stage  Stage          `json:"stage,omitempty"`
	Nodes  []string       `json:"nodes,omitempty"`
	Detail string         `json:"detail,omitempty"`
	Noop   bool           `json:"noop,omitempty"` // a fault that was deliberately not injected
	Data   map[string]any `json:"data,omitempty"` // figures; numbers are float64 after a round trip
}

// Convergence is what a "converged" event carries in Data, see ConvergedEvent and
// Event.Convergence.
type Convergence struct {
	OK        bool     `json:"ok"`
	Seconds   float64  `json:"seconds"`             // from the last start to converged, or to giving up
	Ready     []string `json:"ready"`               // nodes whose ready endpoint said 200
	Buckets   int      `json:"buckets"`             // control-plane buckets that were seen (0 for plain nats-server)
	Bootstrap float64  `json:"bootstrap,omitempty"` // seconds until all of them were
	Replicas  int      `json:"replicas"`            // the smallest configured R among them
	Current   bool     `json:"current"`             // every replica of every stream current, on every node's own word
	Identical bool     `json:"identical"`           // every node's own copies agree
	Why       string   `json:"why,omitempty"`       // what was still missing when the wait ended
	Members   int      `json:"members,omitempty"`   // nodes at that time, where they can change; else 0

	// Unmet is the ID of the condition that Why describes, such as "replica-missing", and Stream is the stream or
	// control bucket that it concerns, if any. Exit has the exit code and the last log line of a node that had ended by
	// itself. Earlier releases recorded none of the three.
	Unmet  string `json:"unmet,omitempty"`
	Stream string `json:"stream,omitempty"`
	Exit   string `json:"exit,omitempty"`
}

// History is a whole run in memory. Slices are in the order of the record, which is the order of
// completion.
type History struct {
	Start time.Time // wall clock at time 0, for people; never compared

	Ops        []Op
	Items      []Item
	Drains     []Drain
	Deliveries []Delivery
	Health     []Health
	Replicas   []Replica
	Conns      []Conn
	Events     []Event
	Traffic    []*Traffic `json:",omitempty"`

	Inventories []Inventory `json:",omitempty"` // records up to 0.5.0 have none
	Pulls       []Pull      `json:",omitempty"` // records up to 0.8.0 have none
}

// Empty reports whether nothing was recorded.
func (h *History) Empty() bool {
	return len(h.Ops)+len(h.Items)+len(h.Drains)+len(h.Deliveries)+
		len(h.Health)+len(h.Replicas)+len(h.Conns)+len(h.Events)+len(h.Traffic)+len(h.Inventories)+len(h.Pulls) == 0
}

// Mark returns the time of the mark with that name.
func (h *History) Mark(name string) (int64, bool) {
	for i := range h.Events {
		if h.Events[i].Kind == "mark" && h.Events[i].Name == name {
			return h.Events[i].At, true
		}
	}
	return 0, false
}

// End is the latest time that the record speaks of.
func (h *History) End() int64 {
	var end int64
	for i := range h.Ops {
		end = max(end, h.Ops[i].Invoke, h.Ops[i].Complete)
	}
	for i := range h.Events {
		end = max(end, h.Events[i].At)
	}
	for i := range h.Health {
		end = max(end, h.Health[i].At+h.Health[i].Took)
	}
	for i := range h.Deliveries {
		end = max(end, h.Deliveries[i].At)
	}
	return end
}

// Answer is the status code and the reason, or "no answer".
func (s Health) Answer() string {
	text := "no answer"
	if s.Code != 0 {
		text = fmt.Sprintf("%d", s.Code)
	}
	if s.Reason != "" && s.Reason != "-" {
		text += ": " + s.Reason
	}
	return text
}
