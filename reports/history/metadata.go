package history

import (
	"encoding/json"
	"fmt"
)

// metadataKind is the Kind of the events that carry a Metadata.
const metadataKind = "metadata"

// What a cluster said of a stream when it was asked.
const (
	StreamFound   = "found"       // its leader described it
	StreamAbsent  = "not-found"   // the meta leader does not know it
	StreamSilence = "unavailable" // there was no answer, or no leader
)

// Metadata is the cluster's description of a stream at one moment, with the health of every node.
type Metadata struct {
	Target string `json:"target"` // the stream, as in Op.Target
	Status string `json:"status"`
	// RFC 3339 with nanoseconds; another one means another stream of the same name
	Created  string         `json:"created,omitempty"`
	Config   string         `json:"config,omitempty"` // the configuration, as JSON
	Replicas int            `json:"replicas"`         // configured R
	Leader   string         `json:"leader,omitempty"`
	First    uint64         `json:"first"`
	Last     uint64         `json:"last"`
	Msgs     uint64         `json:"msgs"`
	Healthz  map[string]int `json:"healthz,omitempty"` // node -> HTTP status of its ready endpoint; 0 for no answer
	Err      string         `json:"err,omitempty"`     // the last answer that was not a description

	// Use is set where the stream is judged by its configuration. Consumers are recorded with it.
	Use       *Use            `json:"use,omitempty"`
	Bytes     uint64          `json:"bytes,omitempty"`
	Consumers []ConsumerState `json:"consumers,omitempty"`
}

// Use is what the plan of a run says about a stream.
type Use struct {
	// Name is that of the stream. The target differs from it where another account or domain has the
	// same name.
	Name    string `json:"name"`
	Account string `json:"account,omitempty"` // as nodes name it
	Usual   bool   `json:"usual,omitempty"`   // the account is that of steps which name none
	Domain  string `json:"domain,omitempty"`
	OnLeaf  bool   `json:"on_leaf,omitempty"` // the domain is not that of the hubs
	Group   string `json:"group,omitempty"`   // as in Replica.Target

	// Origins has the targets of the streams that it may copy, by [OriginKey].
	Origins map[string]string `json:"origins,omitempty"`
	Read    []string          `json:"read,omitempty"` // the consumers that only test clients read
	// Shared says that the record lacks some of its writers or readers, such as the user's application.
	Shared bool `json:"shared,omitempty"`
	// Bucket is the target of the operations on it, for the stream of a bucket or an object store.
	Bucket string `json:"bucket,omitempty"`
	// App says that its publishes are those in the application's traffic. The same stream may have
	// another target for those of test clients.
	App bool `json:"app,omitempty"`
	// AllFiles says that its files are compared even if it removes messages. Records up to 0.4.0 lack it.
	AllFiles bool `json:"all_files,omitempty"`
}

// IsNamed reports whether a [Change] or a step with that stream and account may mean the stream.
func (u Use) IsNamed(stream, account string) bool {
	return stream == u.Name && (account == u.Account || account == "" && u.Usual)
}

// IsIn reports whether the stream is in the domain of a [Change] or a step; "" is that of the hubs.
func (u Use) IsIn(domain string) bool { return domain == u.Domain || domain == "" && !u.OnLeaf }

// OriginKey names an origin as a mirror or source does: by its name and its external API, if any.
func OriginKey(name, api string) string { return name + " " + api }

// ConsumerState is the description of a consumer by its leader.
type ConsumerState struct {
	Name       string `json:"name"`
	Config     string `json:"config,omitempty"` // as JSON; "" if it exists and no leader described it
	Pending    uint64 `json:"pending,omitempty"`
	AckPending int    `json:"ack_pending,omitempty"`
	Paused     bool   `json:"paused,omitempty"`
	AckFloor   uint64 `json:"ack_floor,omitempty"` // a sequence of the stream
	Idle       bool   `json:"idle,omitempty"`      // it has never delivered
}

// ConsumerMissed is the kind of the event in which a reader first hears that its consumer does not
// exist. Name is TARGET/CONSUMER. Data has two times: "heard", when the consumer last answered the reader,
// and "busy", until when the reader worked on its last message.
const ConsumerMissed = "consumer-missed"

// ConsumerRenewed is the kind of the event in which a reader finds its ephemeral consumer again, after it
// has created it anew. Name and "heard" are as in [ConsumerMissed].
const ConsumerRenewed = "consumer-renewed"

// ConsumerBegan is the kind of the event in which an ordered client has created a consumer by its deliver
// policy. Name is the kind of its deliveries, and Detail the client. Data has the last sequence of the
// stream "before" and "after" that.
const ConsumerBegan = "consumer-began"

// ClientsResumed is the kind of the event that ends a pause of the clients. Data has "paused", the time
// at which the plan stopped them.
const ClientsResumed = "clients-resumed"

// MetadataEvent makes the event that records m under a name such as "before".
func MetadataEvent(name string, m Metadata) Event {
	e := Event{Kind: metadataKind, Name: name, Detail: m.Target + " " + m.Status}
	b, err := json.Marshal(m)
	if err == nil {
		err = json.Unmarshal(b, &e.Data)
	}
	if err != nil { // plain strings and numbers always encode
		e.Data, e.Detail = nil, fmt.Sprintf("metadata does not encode: %v", err)
	}
	return e
}

// Metadata returns the Metadata of an event, or false if it has none.
func (e Event) Metadata() (Metadata, bool) {
	var m Metadata
	if e.Kind != metadataKind || e.Data == nil {
		return m, false
	}
	b, err := json.Marshal(e.Data)
	if err != nil {
		return m, false
	}
	if err := DecodeJSON(b, &m); err != nil {
		return Metadata{}, false
	}
	return m, true
}
