package history

import (
	"encoding/json"
	"strings"
)

// changeKind is the Kind of the events that carry a Change.
const changeKind = "change"

// ChangeKind is what happened to a stream or a consumer.
type ChangeKind string

// Kinds of changes. Deleting a stream deletes its consumers too.
const (
	ChangeEdited   ChangeKind = "edited"
	ChangeCreated  ChangeKind = "created"
	ChangeDeleted  ChangeKind = "deleted"
	ChangePurged   ChangeKind = "purged" // messages were removed
	ChangeRestored ChangeKind = "restored"
	ChangeMoved    ChangeKind = "moved" // to other nodes
)

// Change is what an operator action did to a stream or a consumer. Times are ns in the record.
type Change struct {
	Kind     ChangeKind `json:"kind"`
	Account  string     `json:"account,omitempty"` // as the step's target has it; "" for the usual one
	Domain   string     `json:"domain,omitempty"`
	Stream   string     `json:"stream"`
	Consumer string     `json:"consumer,omitempty"` // "" for a change of the stream

	// The change took effect between From and To. If no probe has Seen it, it may have taken effect at
	// any time after From, or never.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	Seen bool  `json:"seen"`

	// Before and After are configurations, as JSON of the JetStream API. Each is "" where the stream
	// or consumer does not exist, and for a purge.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`

	// A purge may have removed the messages of Subject from FirstSeq to LastSeq, and must have removed
	// those up to SureSeq. The two ends differ because clients publish meanwhile.
	//
	// For a deleted stream, FirstSeq and LastSeq are what it had just before From. A restored one has
	// the messages of its backup from FirstSeq to SureSeq, and perhaps up to LastSeq. Later sequences
	// are given to new messages.
	Subject  string `json:"subject,omitempty"` // may have wildcards; "" for all
	FirstSeq uint64 `json:"first_seq,omitempty"`
	LastSeq  uint64 `json:"last_seq,omitempty"`
	SureSeq  uint64 `json:"sure_seq,omitempty"`

	// BackupAt is when the backup of a restored stream began. Its consumers went back to then.
	BackupAt int64 `json:"backup_at,omitempty"`
}

// Removes reports whether the change is a purge that may have removed a message, given its
// sequence and subject. "" stands for one that the caller does not know.
func (c Change) Removes(seq uint64, subject string) bool {
	if c.Kind != ChangePurged || seq < c.FirstSeq {
		return false
	}
	endUnknown := c.LastSeq == 0 && !c.Seen
	if seq > c.LastSeq && !endUnknown {
		return false
	}
	return c.Subject == "" || subject == "" || Matches(c.Subject, subject)
}

// Matches reports whether a filter with wildcards matches a subject.
func Matches(filter, subject string) bool {
	wanted, tokens := strings.Split(filter, "."), strings.Split(subject, ".")
	for i, w := range wanted {
		if i == len(tokens) || w != tokens[i] && w != "*" && w != ">" {
			return false
		}
		if w == ">" {
			return true
		}
	}
	return len(wanted) == len(tokens)
}

// Event is the change in a record. Its Data has the change as one text, which keeps large numbers
// exact.
func (c Change) Event() Event {
	text, _ := json.Marshal(c) // strings and numbers always encode
	name := strings.TrimSuffix(c.Stream+"/"+c.Consumer, "/")
	return Event{Kind: changeKind, Name: name, Detail: string(c.Kind), Data: map[string]any{changeKind: string(text)}}
}

// Changes lists what operator actions did, in the order in which they ended.
func Changes(h *History) []Change {
	var changes []Change
	for i := range h.Events {
		if e := &h.Events[i]; e.Kind == changeKind {
			var c Change
			if text, _ := e.Data[changeKind].(string); json.Unmarshal([]byte(text), &c) == nil {
				changes = append(changes, c)
			}
		}
	}
	return changes
}
