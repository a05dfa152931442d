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

// A Change records the effect of an operator action on a stream or a consumer. Times are in
// nanoseconds on the history's clock.
type Change struct {
	Kind     ChangeKind `json:"kind"`
	Account  string     `json:"account,omitempty"` // as named in the step's target; "" for the default account
	Domain   string     `json:"domain,omitempty"`
	Stream   string     `json:"stream"`
	Consumer string     `json:"consumer,omitempty"` // "" for a change of the stream

	// If Seen is set, a probe confirmed that the change took effect between From and To. Otherwise it
	// may have taken effect at any time after From, or never.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	Seen bool  `json:"seen"`

	// Before and After are configurations, as JSON of the JetStream API. Each is "" where the stream
	// or consumer does not exist, and for a purge.
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`

	// A purge may have removed the messages on Subject from FirstSeq to LastSeq, and certainly removed
	// the messages up to SureSeq. LastSeq and SureSeq differ because clients publish concurrently.
	//
	// For a deletion, FirstSeq and LastSeq are the stream's range just before From. After a restore,
	// the stream has the backup's messages from FirstSeq to SureSeq, and possibly up to LastSeq.
	// Higher sequences are assigned to new messages.
	Subject  string `json:"subject,omitempty"` // may have wildcards; "" for all
	FirstSeq uint64 `json:"first_seq,omitempty"`
	LastSeq  uint64 `json:"last_seq,omitempty"`
	SureSeq  uint64 `json:"sure_seq,omitempty"`

	// BackupAt is when the backup of a restored stream began. The restore rewinds the stream's
	// consumers to that time.
	BackupAt int64 `json:"backup_at,omitempty"`
}

// Removes reports whether c is a purge that may have removed the message with the given sequence
// and subject. An empty subject means that it is unknown, and matches any filter.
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

// Event encodes the change as a history event. The change is stored as a JSON string, because
// numbers in Data are decoded as float64, which would round large values.
func (c Change) Event() Event {
	text, _ := json.Marshal(c) // strings and numbers always encode
	name := strings.TrimSuffix(c.Stream+"/"+c.Consumer, "/")
	return Event{Kind: changeKind, Name: name, Detail: string(c.Kind), Data: map[string]any{changeKind: string(text)}}
}

// Changes returns the changes recorded in h, in order of completion.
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
