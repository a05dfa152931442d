// Package script has a failure as a short list of requests and faults. It needs no seed, so it runs on every
// backend, and outlives a change of the harness.
//
//	history ── Lift ──> hundreds of steps ── Shrink ──> a few ──> plan, or a Go test
package script

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// maxSteps and maxPadding limit a script that a person has edited.
const (
	maxSteps   = 20_000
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

	// Want is the [Gist] that a read must get, where the model allows others too. It is repeated until it does.
	Want string `json:"want,omitempty"`

	Got     string `json:"got,omitempty"`     // the [Gist] of the answers in the run that failed
	Witness bool   `json:"witness,omitempty"` // the violation names this request
}

// A Client is one connection.
type Client struct {
	Node    string `json:"node,omitempty"`    // that it tries first; "" for the first one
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
)

// Call reads the subject of a request. Any other step has none.
func (s Step) Call() history.APICall {
	if s.Do != Request && s.Do != Send {
		return history.APICall{}
	}
	return history.ParseAPICall(s.Subject)
}

// reads reports whether a step asks without changing anything.
func (s Step) reads() bool {
	return slices.Contains([]string{"INFO", "STREAM.INFO", "STREAM.NAMES", "STREAM.LIST", "STREAM.MSG.GET", "DIRECT.GET",
		"CONSUMER.INFO", "CONSUMER.NAMES", "CONSUMER.LIST"}, s.Call().API)
}

// refused reports whether the server has answered with an error.
func (s Step) refused() bool { return strings.HasPrefix(s.Got, refusal) }

// creates reports whether a step may make a stream or a consumer.
func (s Step) creates() bool {
	return slices.Contains([]string{CreateStream, CreateConsumer, Restore}, s.Call().API)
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

// Check returns why a script cannot run on a topology.
func (s Script) Check(t cluster.Topology) error {
	if n := len(s.Steps); n == 0 || n+len(s.Audit) > maxSteps {
		return fmt.Errorf("a script has 1 to %d steps", maxSteps)
	}
	inForce := map[string]bool{}
	for i, step := range slices.Concat(s.Steps, s.Audit) {
		if err := step.check(t, inForce); err != nil {
			return fmt.Errorf("step %d of the script: %w", i+1, err)
		}
	}
	return nil
}

func (s Step) check(t cluster.Topology, inForce map[string]bool) error {
	if s.Want != "" && (s.Do != Request || s.Async || !s.reads()) {
		return errors.New("'want' is for a request that changes nothing, and is not async")
	}
	label := s.Fault.Label
	switch s.Do {
	case Request, Send, Subscribe, Unsubscribe:
		if _, exists := t.Node(cluster.NodeID(s.Node)); s.Node != "" && !exists {
			return fmt.Errorf("no node is called %q", s.Node)
		}
		if s.Subject == "" || s.Padding < 0 || s.Padding > maxPadding {
			return fmt.Errorf("it needs a subject, and at most %d bytes of padding", maxPadding)
		}
	case Wait, Converge:
		if s.For < 0 || s.For > maxWait {
			return fmt.Errorf("a wait lasts up to %v", maxWait)
		}
	case Intact:
		if s.Stream == "" {
			return errors.New("it needs a stream")
		}
	case Fault:
		d, known := faults.Lookup(s.Fault.Verb)
		if _, taken := inForce[label]; !known || taken || label == "" {
			return fmt.Errorf("%q must be a fault of the catalogue, and have a label of its own", s.Fault.Verb)
		}
		if s.Fault.At != nil || s.Fault.For != 0 || s.Fault.Of != "" {
			return errors.New("a fault in a script has no 'at', 'for' or 'of': use the steps wait and heal")
		}
		inForce[label] = !d.Has(faults.Instant)
		return d.Check(s.Fault.Target, s.Fault.Args, t)
	case Heal:
		if !inForce[label] {
			return fmt.Errorf("no fault with the label %q is in force", label)
		}
		inForce[label] = false
	default:
		return fmt.Errorf("%q is no kind of step", s.Do)
	}
	return nil
}
