// Package script has a failure as a short list of requests and faults. It needs no seed, so it runs on every
// backend, and outlives a change of the harness.
//
//	history ── Lift ──> hundreds of steps ── Shrink ──> a few ──> plan, or a Go test
package script

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

// MaxSteps and maxPadding limit a script that a person has edited.
const (
	MaxSteps   = 20_000
	maxPadding = 8 << 20
	maxWait    = faults.Duration(10 * time.Minute)
)

// A Script begins on an empty cluster. After its steps the cluster must converge, and is read back.
type Script struct {
	Steps []Step `json:"steps"`
	// Audit is what the reading back did until the failure showed. It is a record, and is not played.
	Audit []Step `json:"audit,omitempty"`
	// Unseen says that the failure shows in messages to a subscription, which no step has.
	Unseen bool `json:"unseen,omitempty"`
	// Prompt says that no replica can miss an ack. The cluster then gets no more time to converge for that.
	Prompt bool `json:"prompt,omitempty"`
}

// A Kind is what a step does.
type Kind string

// The kinds of steps.
const (
	Request     Kind = "request"
	Send        Kind = "send" // a message that gets no answer
	Subscribe   Kind = "subscribe"
	Unsubscribe Kind = "unsubscribe"
	Received    Kind = "received" // its answer is what the subscriptions of Subject have got so far
	Wait        Kind = "wait"
	Converge    Kind = "converge" // does nothing while a fault is in force
	// Intact wants that no node of membershipd has healed its replica of Stream since it started. A healing would
	// hide the bug that made the replica differ.
	Intact Kind = "intact"
	// Fault lasts until the Heal with its label. Without one it ends at once, and the cluster must converge.
	Fault Kind = "fault"
	Heal  Kind = "heal"
)

// A Step is one line of a script.
type Step struct {
	Do    Kind            `json:"do"`
	For   faults.Duration `json:"for,omitempty"`   // of a Wait
	Fault engine.StepSpec `json:"fault,omitzero"`  // a Heal has only its label
	Async bool            `json:"async,omitempty"` // the next step does not wait for this one
	Line  int             `json:"line,omitempty"`  // in the experiment that it comes from
	// Entry counts the earlier entries that begin in the same Line, as in an experiment that is one line of JSON.
	Entry int `json:"entry,omitempty"`

	Client
	// Subject is $JS.ACK.STREAM.CONSUMER for an ack of the latest delivery of Seq.
	Subject string              `json:"subject,omitempty"`
	Queue   string              `json:"queue,omitempty"`
	Reply   string              `json:"reply,omitempty"` // in a fast batch: what follows the inbox
	Header  map[string][]string `json:"header,omitempty"`
	Data    string              `json:"data,omitempty"`    // "{now+2s}" is a time, also in a header
	Padding int                 `json:"padding,omitempty"` // dots before Data
	Stream  string              `json:"stream,omitempty"`  // that the step is about
	Seq     uint64              `json:"seq,omitempty"`     // that an ack is for, or that a publish got
	Ack     string              `json:"ack,omitempty"`     // answers each delivery to a pull or a subscription

	Timeout  faults.Duration `json:"timeout,omitempty"`  // in the place of [AnswerWithin]
	Optional bool            `json:"optional,omitempty"` // later steps do not depend on its success

	// Want is the [Gist] that a request must get, where the model allows others too. A read is repeated until it does.
	Want string `json:"want,omitempty"`
	// Expect is the same for single fields.
	Expect *Expectation `json:"expect,omitempty"`

	Got     string `json:"got,omitempty"`     // the [Gist] of the answers in the run that failed
	Witness bool   `json:"witness,omitempty"` // the violation names this request
}

// A Client is one connection.
type Client struct {
	Node    string `json:"node,omitempty"`    // see [Step.Pinned]; "" for the first one
	Account string `json:"account,omitempty"` // "" for the usual one
}

// Calls of the JetStream API that a script must know.
const (
	Publish        = "PUBLISH"
	Ack            = "ACK"
	CreateStream   = "STREAM.CREATE"
	UpdateStream   = "STREAM.UPDATE"
	DeleteStream   = "STREAM.DELETE"
	Snapshot       = "STREAM.SNAPSHOT"
	Restore        = "STREAM.RESTORE" // of the stream's latest snapshot
	DeleteMessage  = "STREAM.MSG.DELETE"
	CreateConsumer = "CONSUMER.CREATE"
	CreateDurable  = "CONSUMER.DURABLE.CREATE"
	DeleteConsumer = "CONSUMER.DELETE"
	PauseConsumer  = "CONSUMER.PAUSE"
	ConsumerInfo   = "CONSUMER.INFO"
	Pull           = "CONSUMER.MSG.NEXT"
	StreamInfo     = "STREAM.INFO"
	Purge          = "STREAM.PURGE"
	Get            = "STREAM.MSG.GET"
	DirectGet      = "DIRECT.GET"
)

// Call reads the subject of a request. Any other step has none.
func (s Step) Call() history.APICall {
	if s.Do != Request && s.Do != Send {
		return history.APICall{}
	}
	return history.ParseAPICall(s.Subject)
}

// Reads reports whether a step asks without changing anything.
func (s Step) Reads() bool {
	return s.Do == Received || slices.Contains([]string{"INFO", StreamInfo, "STREAM.NAMES", "STREAM.LIST", Get, DirectGet,
		ConsumerInfo, "CONSUMER.NAMES", "CONSUMER.LIST"}, s.Call().API)
}

// Wants reports whether the script says which answer the step must get.
func (s Step) Wants() bool { return s.Want != "" || s.Expect != nil }

// Written reports whether a person wrote the step in an experiment file. Other steps were recorded from a run, and are
// replayed at their recorded pace.
func (s Step) Written() bool { return s.Line > 0 }

// Pinned reports whether the step's client may connect only to its Node. A recorded client only starts there.
func (s Step) Pinned() bool { return s.Written() && s.Node != "" }

// Spreads is how long the step after a subscription waits until other nodes know of it. A finding has its own pace.
func (s Step) Spreads() time.Duration {
	if !s.Written() {
		return 0
	}
	return 200 * time.Millisecond
}

// Place tells a reader where the n-th step stands.
func (s Step) Place(n int) string {
	if s.Entry > 0 {
		return fmt.Sprintf("line %d, entry %d", s.Line, s.Entry+1)
	}
	if s.Line > 0 {
		return fmt.Sprint("line ", s.Line)
	}
	return fmt.Sprint("step ", n)
}

// refused reports whether the server has answered with an error.
func (s Step) refused() bool { return strings.HasPrefix(s.Got, refusal) }

// creates reports whether a step may make a stream or a consumer.
func (s Step) creates() bool {
	return slices.Contains([]string{CreateStream, CreateConsumer, Restore}, s.Call().API)
}

// Places reports whether a step may make the meta leader choose nodes for a stream.
func (s Step) Places() bool {
	return slices.Contains([]string{CreateStream, UpdateStream, Restore}, s.Call().API)
}

// StreamFor returns the stream that the script has last configured to store the subject of a step, or "".
func (s Script) StreamFor(step Step) (stream string) {
	for _, earlier := range s.Steps {
		if earlier.Line == step.Line && earlier.Subject == step.Subject {
			break
		}
		if !earlier.Places() || earlier.Account != step.Account {
			continue
		}
		filters := []string{earlier.Call().Stream}                 // the server's default
		_ = json.Unmarshal(earlier.config()["subjects"], &filters) // the key is optional
		if subject.Overlap(filters, []string{step.Subject}) {
			stream = earlier.Call().Stream
		}
	}
	return stream
}

// Lasts reports whether a later step heals a fault.
func (s Script) Lasts(label string) bool {
	return slices.ContainsFunc(s.Steps, func(o Step) bool { return o.Do == Heal && o.Fault.Label == label })
}

// Faults lists the faults and operator actions.
func (s Script) Faults() (all []engine.StepSpec) {
	for _, step := range s.Steps {
		if step.Do == Fault {
			all = append(all, step.Fault)
		}
	}
	return all
}

// Consumed reports whether a stream removes what its consumers have acknowledged.
func (s Script) Consumed() bool {
	return slices.ContainsFunc(s.Steps, func(step Step) bool {
		retention, set := step.config()["retention"]
		return set && string(retention) != `"limits"`
	})
}
