package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines workloads that each test one behavior of streams, and the core NATS workload. A workload pairs
// test clients with claims: statements that a checker decides from the run's history.
//
// Each workload calls define with its description, its default options, and a function that builds the clients and
// claims for one entry of a plan, whose To field names the stream. A claim is inconclusive with too few operations.
// Exploration, the search with many short simulated runs, therefore lowers those minimums (minOps), and waits for the
// rare operations (awaitConfirmed).

// Names of workloads on streams.
const (
	Append   = "append"
	Limits   = "limits"
	Mirror   = "mirror"
	Recreate = "recreate"
)

// ReaderOptions configures read-only workloads.
type ReaderOptions struct {
	Clients int `json:"clients,omitempty" max:"5000" doc:"the number of clients"`
}

// ClientOptions configures most of the workloads that write.
type ClientOptions struct {
	Clients int     `json:"clients,omitempty" max:"5000" doc:"the number of clients"`
	Rate    float64 `json:"rate,omitempty" max:"1000000" doc:"operations per second for each client"`
}

func appends() Definition {
	return define(Definition{
		Name: Append, Former: "appends", To: ToStream, Default: traffic.LedgerStream, acceptsUserStream: true,
		Doc: "publishes with an expected last sequence; each message is stored directly after that sequence",
		Features: []Feature{feature("publish with an expected last message",
			func(w *workload.Appends) string { return w.Target }, check.Appends{})},
		explorationSpecs: []Spec{NewSpec(Append, "", ClientOptions{Clients: 2, Rate: 20})},
	}, ClientOptions{Clients: 3, Rate: 5}, func(o ClientOptions, b *specBuilder) (Load, error) {
		w := &workload.Appends{Target: b.To, Subject: strings.ToLower(b.To), Clients: o.Clients, Rate: o.Rate}
		l := Load{Clients: clients(w), WriteTarget: b.To, ComparedStreams: b.replicaNames(b.To),
			claims: fixedClaims(traffic.Appended(b.To))}
		// If the user declared the stream, the clients must adapt to it. Otherwise they create it as they need it.
		declared := b.userStream(b.To)
		if declared == nil {
			return l, nil
		}
		if len(declared.Origins()) > 0 || declared.StreamConfig.SubjectTransform != nil {
			return l, errors.New("the clients cannot predict the stream's last message: the stream mirrors or sources " +
				"other streams, or transforms subjects")
		}
		w.Subject = subject.FillWildcards(b.subjects()[0], "ledger")
		l.whyRemoves = declared.Deletes() // why the stream may remove messages, or ""
		return l, checkAcceptsPublishes(declared)
	})
}

// checkAcceptsPublishes returns an error if a user's stream would reject even an empty message without a TTL, on
// subjects that the clients choose.
func checkAcceptsPublishes(stream *workload.Object) error { return stream.Refuses(nil, 0, false) }

// TrimOptions configures the workloads whose stream keeps only its latest messages.
type TrimOptions struct {
	Rate    float64 `json:"rate,omitempty" max:"10000" doc:"messages per second for each publisher"`
	MaxMsgs int     `json:"max_msgs,omitempty" doc:"how many messages the stream keeps; at least 4"`
}

func purges() Definition {
	const sameLimit = true
	return defineTrimmed(Definition{Name: "purges", Default: "RECENT",
		Doc: "purges and updates a stream with max_msgs; only the oldest messages are removed",
		Features: []Feature{feature("purges and limits of streams", func(w *workload.Recent) string { return w.Target },
			check.StreamAccounting{})}}, sameLimit)
}

// limits is Optional, so exploration runs it only on request, because it hits a known bug: each replica applies a new
// limit at a different message.
func limits() Definition {
	const sameLimit = false
	return defineTrimmed(Definition{Name: Limits, Default: "LIMITED", Traits: Optional,
		Doc: "purges a stream and changes its max_msgs; only the oldest messages are removed"}, sameLimit)
}

// defineTrimmed completes the definition of a workload that purges and updates a stream with
// max_msgs. If sameLimit is set, the updates leave the limit unchanged.
func defineTrimmed(d Definition, sameLimit bool) Definition {
	d.To = ToStream
	return define(d, TrimOptions{Rate: 15, MaxMsgs: 8}, func(o TrimOptions, b *specBuilder) (Load, error) {
		if o.MaxMsgs < 4 { // an update may quarter the limit, and 0 would mean no limit
			return Load{}, fmt.Errorf("max_msgs is %d, but must be at least 4", o.MaxMsgs)
		}
		w := &workload.Recent{Target: b.To, Rate: o.Rate, MaxMsgs: o.MaxMsgs, SameLimit: sameLimit}
		return Load{Clients: clients(w), WriteTarget: b.To, AfterFaults: b.awaitConfirmed(history.Purge, history.Edit),
			claims: fixedClaims(engine.Claim(d.Name+"-exact", "Purges and limits remove the oldest messages, and nothing else.",
				check.StreamAccounting{Target: b.To, MinAcked: b.minOps(50), MaxMsgs: o.MaxMsgs}))}, nil
	})
}

// awaitConfirmed returns steps that keep the clients running until an operation of each kind has
// succeeded. It applies only to exploration, whose runs are so short that faults can defeat every
// instance of a rare operation, leaving the claim inconclusive.
func (b *specBuilder) awaitConfirmed(kinds ...history.Kind) (steps []engine.Step) {
	if !b.Context.Exploring {
		return nil
	}
	for _, kind := range kinds {
		what := fmt.Sprintf("confirmed %s in %s", kind, b.To)
		confirmed := func(op history.Op) bool { return op.Target == b.To && op.Kind == kind && op.Outcome == history.OK }
		steps = append(steps, awaitHistory("wait for a "+what, what, func(h *history.History) bool {
			return slices.ContainsFunc(h.Ops, confirmed)
		}))
	}
	return steps
}

// awaitHistory returns a step that waits up to a minute for the history to satisfy has.
func awaitHistory(name, what string, has func(*history.History) bool) engine.Step {
	return engine.Do(name, func(ctx context.Context, r *engine.Run) error {
		return r.Until(ctx, time.Minute, what, func(context.Context) (done bool) {
			r.Rec.Last(func(h *history.History) { done = has(h) })
			return done
		})
	})
}

// publishersOf returns publishers that create the stream and send small messages to it.
func publishersOf(stream string, o ClientOptions) *workload.Streams {
	return &workload.Streams{Target: stream, Subjects: []string{strings.ToLower(stream) + ".>"}, Publishers: o.Clients,
		Rate: o.Rate, PayloadBytes: lightPublishers(1).Size}
}

// MirrorOf returns the name of the mirror that the [Mirror] workload creates for a stream.
func MirrorOf(stream string) string { return stream + "_MIRROR" }

func mirror() Definition {
	return define(Definition{
		Name: Mirror, To: ToStream, Default: "SALES",
		Doc: "publishes to a stream that STREAM_MIRROR mirrors; the mirror ends up with the same messages",
		Features: []Feature{feature("mirrors and sources", func(w *workload.Copy) string { return w.Target },
			check.StreamCopy{})},
	}, ClientOptions{Clients: 1, Rate: 30}, func(o ClientOptions, b *specBuilder) (Load, error) {
		name := MirrorOf(b.To)
		cs := []reports.Claim{engine.Claim("mirror-complete", "A mirror ends up with the same messages as its origin, with "+
			"the same sequence numbers.", check.StreamCopy{Target: name, Origins: []string{b.To}, Mirror: true, MinMessages: 1})}
		if !b.Context.Exploring { // in exploration, the publish workload covers this
			cs = append(cs, traffic.Intact(b.To, 1))
		}
		return Load{Clients: clients(publishersOf(b.To, o), &workload.Copy{Target: name, Mirror: b.To}),
			Creates: []string{name}, WriteTarget: b.To, ComparedStreams: b.replicaNames(b.To, name),
			claims: fixedClaims(cs...)}, nil
	})
}

func rescale() Definition {
	return define(Definition{
		Name: "rescale", To: ToStream, Default: "RESCALED", Traits: Unreplicated,
		Doc: "publishes to a stream that is scaled between R1 and R3; no acknowledged message is lost",
	}, ClientOptions{Clients: 1, Rate: 30}, func(o ClientOptions, b *specBuilder) (Load, error) {
		return Load{Clients: clients(&workload.Rescaled{Streams: *publishersOf(b.To, o)}), WriteTarget: b.To,
			claims: fixedClaims(
				engine.Claim("rescaled-intact", "No acknowledged message is lost while a stream is scaled up and down.",
					check.StreamAccounting{Target: b.To, MinAcked: 1}))}, nil
	})
}

// RecreateOptions configures the [Recreate] workload.
type RecreateOptions struct {
	Clients  int             `json:"clients,omitempty" max:"200" doc:"the number of clients, each with its own stream"`
	Rate     float64         `json:"rate,omitempty" max:"10000" doc:"messages per second for each client"`
	Messages int             `json:"messages,omitempty" max:"10000" doc:"the number of messages in each stream"`
	Within   faults.Duration `json:"within,omitempty" doc:"the deadline for recreating a stream; default: none"`
}

func recreate() Definition {
	return define(Definition{
		Name: Recreate, To: ToPrefix, Default: "TEMP",
		Doc: "repeatedly creates, fills and deletes streams; each new stream holds exactly its own messages",
		Features: []Feature{feature("deletion and re-creation of streams",
			func(w *workload.ShortLived) string { return w.Target }, check.Recreation{})},
		explorationSpecs: []Spec{NewSpec(Recreate, "", RecreateOptions{Clients: 1, Messages: 3, Rate: 60})},
	}, RecreateOptions{Clients: 3, Rate: 20, Messages: 10}, func(o RecreateOptions, b *specBuilder) (Load, error) {
		recreation := check.Recreation{Target: b.To, MinStreams: b.minOps(12), MaxSeconds: time.Duration(o.Within).Seconds()}
		return Load{
			Clients:     clients(&workload.ShortLived{Target: b.To, Clients: o.Clients, Messages: o.Messages, Rate: o.Rate}),
			AfterFaults: []engine.Step{awaitDeletion(b.To)},
			claims: fixedClaims(
				engine.Claim("streams-start-empty", "A stream that is deleted and recreated has none of the old messages, and "+
					"loses none of the new ones.", recreation))}, nil
	})
}

// awaitDeletion returns a step that waits until the history has enough for [check.Recreation] to
// reach a verdict.
func awaitDeletion(prefix string) engine.Step {
	return awaitHistory("wait until a stream was read back and deleted", "deletion of a stream",
		func(h *history.History) bool {
			return check.Judge(check.Recreation{Target: prefix}, h).Verdict != check.Inconclusive
		})
}

func core() Definition {
	return define(Definition{
		Name: "core", Doc: "publishes core NATS messages to 'events'; each client gets back those that a server accepted",
		Features: []Feature{feature("core publish and subscribe",
			func(*workload.Senders) string { return workload.EventSubject }, check.CoreDelivered{}, check.ClientGaps{})},
	}, ClientOptions{Clients: 3, Rate: 50}, func(o ClientOptions, _ *specBuilder) (Load, error) {
		return Load{Clients: clients(&workload.Senders{Clients: o.Clients, Rate: o.Rate, Echo: true}),
			WriteTarget: workload.EventSubject,
			claims: fixedClaims(engine.Claim("core-delivered", "A client that subscribes to its own messages receives every "+
				"message that the server accepted.",
				check.CoreDelivered{Target: workload.EventSubject, Clients: []string{"send"}, Echo: true}))}, nil
	})
}
