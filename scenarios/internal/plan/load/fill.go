package load

import (
	"cmp"
	"context"
	"fmt"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workload that gives a stream a backlog before the faults begin. A [Definition] turns one
// entry of a test plan (a [Spec]) into test clients and claims: statements that a checker decides from the run's
// history. The entry's Do names the workload, and To the stream. A specBuilder holds the entry together with the rest
// of the plan.
//
// Every message is recorded when it is published, and again when the whole stream is read back at the end of the
// run. The history has room for a limited number of records, so a plan with too large a fill is rejected.

// FillOptions configures the [Fill] workload.
type FillOptions struct {
	Messages int               `json:"messages,omitempty" need:"true" max:"1000000" doc:"how many to publish"`
	Size     int               `json:"size,omitempty" max:"8388608" doc:"the message size in bytes"`
	Subjects []string          `json:"subjects,omitempty" doc:"subjects to use in turn; default: all of the stream's"`
	Spread   int               `json:"spread,omitempty" doc:"how many different tokens replace each wildcard"`
	Headers  map[string]string `json:"headers,omitempty" doc:"the headers of every message"`
	TTL      faults.Duration   `json:"ttl,omitempty" doc:"the per-message TTL; the stream needs allow_msg_ttl"`
}

// Limits on the fill workload. maxFillBytes applies to each fill, because the harness holds a
// stream in memory while reading it back. maxFillRecords applies to all fills together, and leaves
// room in the history for the rest of the run.
const (
	maxFillBytes   = 1 << 30
	maxFillRecords = history.MaxRecords * 7 / 8
)

func fill() Definition {
	return define(Definition{
		Name: Fill, To: ToStream, Default: traffic.OrdersStream, Traits: Optional | ExpiresMessages, acceptsUserStream: true,
		Doc: "publishes a backlog at full speed before the faults; the stream keeps every acknowledged message",
		Features: []Feature{feature("streams with a backlog", func(w *workload.Fill) string { return w.Target },
			check.StreamAccounting{})},
		// The entry that 'chaos explore' uses for this workload.
		explorationSpecs: []Spec{NewSpec(Fill, "FILLED", FillOptions{Messages: 200, Size: 64})},
	}, FillOptions{Size: traffic.PayloadBytes, Spread: 1}, func(o FillOptions, b *specBuilder) (Load, error) {
		w := &workload.Fill{Messages: o.Messages, Spread: o.Spread}
		l, err := b.setUpPublishers(&w.Streams,
			PublishOptions{Size: o.Size, Subjects: o.Subjects, Headers: o.Headers, TTL: o.TTL})
		l.Clients = clients(w) // keep the setup of the publish workload, but replace its paced publishers
		l.BeforeFaults = []engine.Step{engine.Do(fmt.Sprintf("fill %s with %d messages", b.To, o.Messages),
			func(ctx context.Context, _ *engine.Run) error { return w.Publish(ctx) })}
		l.claims = func(r *engine.Run) []reports.Claim {
			reportShortfall(r, w.Name())
			return []reports.Claim{b.intactClaim()}
		}
		if err == nil {
			err = b.checkFill(o)
		}
		return l, err
	})
}

// checkFill returns an error if the harness could not read back or record so many messages.
func (b *specBuilder) checkFill(o FillOptions) error {
	if o.Messages*o.Size > maxFillBytes {
		return fmt.Errorf("%d messages of %d bytes are more than the limit of 1 GiB", o.Messages, o.Size)
	}
	records := 0
	// Add up this fill and the fills before it in the plan.
	for i, s := range b.allSpecs[:b.index+1] {
		if s.Do == Fill {
			other := newSpecBuilder(b.allSpecs, i, b.Context)
			records += decodeLeniently[FillOptions](s.Args).Messages * other.recordsPerMessage()
		}
	}
	if records > maxFillRecords {
		return fmt.Errorf("publishing and reading these messages takes %d records, and the limit is %d: lower "+
			"'messages', or give the stream fewer mirrors, sources and consumers", records, maxFillRecords)
	}
	return nil
}

// recordsPerMessage estimates the history records that one message produces: its publish, its
// read-back from the stream and from each mirror or sourcing stream, and its deliveries.
func (b *specBuilder) recordsPerMessage() int {
	n := 2 + len(b.copyingStreams()) // the publish and the read-backs
	for _, s := range b.allSpecs {
		switch d, _ := Lookup(s.Do); {
		case !d.Has(ReadOnly) || s.Stream() != b.To: // does not consume this stream
		case s.Do == OrderedConsumer: // every client receives every message
			n += cmp.Or(decodeLeniently[ReaderOptions](s.Args).Clients, traffic.Followers)
		default: // the clients share a consumer
			n++
		}
	}
	return n
}

// reportShortfall notes in the report if the stream acknowledged fewer messages than the fill asked for. Each note
// names what was not checked: the fill at its full size.
func reportShortfall(r *engine.Run, name string) {
	var short []string
	r.Rec.Last(func(h *history.History) {
		for _, e := range h.Events {
			if e.Kind == check.KindMeasured && e.Name == name && e.Data["acked"] != e.Data["wanted"] {
				short = append(short, fmt.Sprintf("The %s at its full size: only %.0f of %.0f messages were acknowledged.",
					name, e.Data["acked"], e.Data["wanted"]))
			}
		}
	})
	for _, sentence := range short {
		r.NotExamined(sentence)
	}
}
