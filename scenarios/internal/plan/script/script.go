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

// This file defines scripts: exact lists of NATS requests, waits and faults. A script is either written by a user in an
// experiment file, or recorded from a failed run so that the failure can be replayed. A step's answer is summarized in
// one line, its [Gist], such as "stored as 3".

// Limits that Check enforces, since users may edit scripts.
const (
	// MaxSteps is the maximum number of steps in a script, including its Audit.
	MaxSteps   = 20_000
	maxPadding = 8 << 20
	maxWait    = faults.Duration(10 * time.Minute)
)

// A Script is a list of steps that starts on an empty cluster. After the last step the cluster must converge, and the
// harness audits it by reading back what it stores.
type Script struct {
	Steps []Step `json:"steps"`
	// Audit holds the requests that the final audit sent, up to the point at which the failure showed. It only
	// documents the failure; the harness does not run these steps.
	Audit []Step `json:"audit,omitempty"`
	// FailedInDelivery is true if the failure showed in messages delivered to a subscription, which no step's Got records.
	FailedInDelivery bool `json:"unseen,omitempty"`
	// NoLateRemoval disables the extra time to converge that a script normally gets if [Script.RemovesOnAck] is true. That
	// time lets a replica that has missed an ack catch up, so set NoLateRemoval only if no replica can miss an ack.
	NoLateRemoval bool `json:"prompt,omitempty"`
	// AllowLoss accepts that a handwritten script loses what its faults have destroyed on a quorum of replicas. A plan
	// stores the setting among its checks.
	AllowLoss bool `json:"-"`
}

// A Kind is what a step does.
type Kind string

// The kinds of steps. A Request waits for an answer.
const (
	Request     Kind = "request"
	Send        Kind = "send" // publishes without waiting for an answer
	Subscribe   Kind = "subscribe"
	Unsubscribe Kind = "unsubscribe"
	Received    Kind = "received" // its answer is the messages that subscriptions to Subject have received so far
	Wait        Kind = "wait"
	Converge    Kind = "converge" // does nothing while a fault is active
	// Intact checks that no membershipd node has resynced its replica of Stream since the node started. A resync would
	// hide the bug that made the replica diverge.
	Intact Kind = "intact"
	// Fault injects a fault or performs an operator action. A fault stays active until the Heal step with the same
	// label. If there is no such step, the fault is healed immediately and followed by a Converge.
	Fault Kind = "fault"
	Heal  Kind = "heal"
)

// A Step is one request, wait or fault of a script. Do determines which of the other fields apply.
type Step struct {
	Do    Kind            `json:"do"`
	For   faults.Duration `json:"for,omitempty"`   // the duration of a Wait
	Fault engine.StepSpec `json:"fault,omitzero"`  // for a Fault; a Heal sets only the label
	Async bool            `json:"async,omitempty"` // the next step does not wait for this one
	Line  int             `json:"line,omitempty"`  // the line in the experiment file, or 0 for a recorded step
	// Entry is the index of the step's entry among the entries that start on Line. It matters when several entries
	// share a line, as in an experiment file that is a single line of JSON.
	Entry int `json:"entry,omitempty"`

	Client
	// Subject is the subject to publish or subscribe to. To ack the latest delivery of the stream sequence Seq, use the
	// short form $JS.ACK.STREAM.CONSUMER.
	Subject string              `json:"subject,omitempty"`
	Queue   string              `json:"queue,omitempty"`
	Reply   string              `json:"reply,omitempty"` // in a fast batch, the reply subject after the inbox
	Header  map[string][]string `json:"header,omitempty"`
	Data    string              `json:"data,omitempty"`    // the payload; may hold a time such as "{now+2s}"
	Padding int                 `json:"padding,omitempty"` // dots to put before Data, to make a large payload
	Stream  string              `json:"stream,omitempty"`  // the stream that the step concerns
	Seq     uint64              `json:"seq,omitempty"`     // the stream sequence to ack, or that a publish got
	Ack     string              `json:"ack,omitempty"`     // the response to each message that is delivered

	Timeout  faults.Duration `json:"timeout,omitempty"`  // overrides [AnswerWithin]
	Optional bool            `json:"optional,omitempty"` // later steps do not depend on its success

	// Want is the [Gist] that the request's answer must have, even if JetStream's rules would allow other answers. A
	// read is retried until it gets this answer or times out.
	Want string `json:"want,omitempty"`
	// Expect is an alternative to Want that tests individual fields or the error.
	Expect *Expectation `json:"expect,omitempty"`

	Got     string `json:"got,omitempty"`     // the [Gist] of the answers in the run that failed
	Witness bool   `json:"witness,omitempty"` // the checker cited this request as evidence of the failure
}

// A Client identifies one connection. Steps with equal Clients share the connection.
type Client struct {
	Node    string `json:"node,omitempty"`    // see [Step.Pinned]; "" for the first node
	Account string `json:"account,omitempty"` // "" for the default account
}

// Values of [history.APICall.API] that scripts treat specially. All but Publish and Ack are JetStream API calls.
const (
	Publish        = "PUBLISH"
	Ack            = "ACK"
	CreateStream   = "STREAM.CREATE"
	UpdateStream   = "STREAM.UPDATE"
	DeleteStream   = "STREAM.DELETE"
	Snapshot       = "STREAM.SNAPSHOT"
	Restore        = "STREAM.RESTORE" // restores the stream's latest snapshot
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

// Call parses the subject of a Request or Send step. It returns the zero value for other steps.
func (s Step) Call() history.APICall {
	if s.Do != Request && s.Do != Send {
		return history.APICall{}
	}
	return history.ParseAPICall(s.Subject)
}

// IsReadOnly reports whether the step is read-only, and therefore safe to retry.
func (s Step) IsReadOnly() bool {
	return s.Do == Received || slices.Contains([]string{"INFO", StreamInfo, "STREAM.NAMES", "STREAM.LIST", Get, DirectGet,
		ConsumerInfo, "CONSUMER.NAMES", "CONSUMER.LIST"}, s.Call().API)
}

// HasWant reports whether the script says which answer the step must get.
func (s Step) HasWant() bool { return s.Want != "" || s.Expect != nil }

// IsHandwritten reports whether a person wrote the step in an experiment file. Other steps were recorded from a run,
// and are replayed at their recorded pace.
func (s Step) IsHandwritten() bool { return s.Line > 0 }

// Pinned reports whether the step's client may connect only to its Node. A recorded client only starts there.
func (s Step) Pinned() bool { return s.IsHandwritten() && s.Node != "" }

// PropagationWait returns how long to wait after a Subscribe step, so that the subscription can propagate to the other
// nodes. It is 0 for a recorded step, whose script already contains the recorded waits.
func (s Step) PropagationWait() time.Duration {
	if !s.IsHandwritten() {
		return 0
	}
	return 200 * time.Millisecond
}

// Position describes the step's position for use in messages, such as "line 7" or "step 3". n is the step's number,
// counted from 1.
func (s Step) Position(n int) string {
	if s.Entry > 0 {
		return fmt.Sprintf("line %d, entry %d", s.Line, s.Entry+1)
	}
	if s.Line > 0 {
		return fmt.Sprint("line ", s.Line)
	}
	return fmt.Sprint("step ", n)
}

// refused reports whether the step's recorded answer is a JetStream error.
func (s Step) refused() bool { return strings.HasPrefix(s.Got, refusal) }

// creates reports whether the step may create a stream or a consumer.
func (s Step) creates() bool {
	return slices.Contains([]string{CreateStream, CreateConsumer, Restore}, s.Call().API)
}

// PlacesStream reports whether the step may cause the meta leader to choose nodes for a stream.
func (s Step) PlacesStream() bool {
	return slices.Contains([]string{CreateStream, UpdateStream, Restore}, s.Call().API)
}

// StreamFor returns the stream that was most recently configured, before step, with subjects that match the step's
// subject. It returns "" if there is no such stream.
func (s Script) StreamFor(step Step) (stream string) {
	for _, earlier := range s.Steps {
		if earlier.Line == step.Line && earlier.Subject == step.Subject {
			break // this is step itself
		}
		// The steps that place a stream are also the ones that carry its configuration.
		if !earlier.PlacesStream() || earlier.Account != step.Account {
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

// HasHealStep reports whether the script has a Heal step for the fault with the given label.
func (s Script) HasHealStep(label string) bool {
	return slices.ContainsFunc(s.Steps, func(o Step) bool { return o.Do == Heal && o.Fault.Label == label })
}

// Faults returns the script's faults and operator actions, in order.
func (s Script) Faults() (all []engine.StepSpec) {
	for _, step := range s.Steps {
		if step.Do == Fault {
			all = append(all, step.Fault)
		}
	}
	return all
}

// RemovesOnAck reports whether the script configures a stream with interest or work-queue retention, in which acks
// remove messages.
func (s Script) RemovesOnAck() bool {
	return slices.ContainsFunc(s.Steps, func(step Step) bool {
		retention, set := step.config()["retention"]
		return set && string(retention) != `"limits"`
	})
}
