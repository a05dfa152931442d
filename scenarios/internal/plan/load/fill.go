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

// FillOptions configures the [Fill] workload.
type FillOptions struct {
	Messages int               `json:"messages,omitempty" need:"true" max:"1000000" doc:"how many are published"`
	Size     int               `json:"size,omitempty" max:"8388608" doc:"bytes of a message"`
	Subjects []string          `json:"subjects,omitempty" doc:"used in turn; default: all that the stream has"`
	Spread   int               `json:"spread,omitempty" doc:"how many different tokens replace each wildcard"`
	Headers  map[string]string `json:"headers,omitempty" doc:"of every message"`
	TTL      faults.Duration   `json:"ttl,omitempty" doc:"of every message; the stream needs allow_msg_ttl"`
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
		Name: Fill, To: ToStream, Default: traffic.OrdersStream, Traits: Optional | Ages, adoptable: true,
		Doc: "publishes messages as fast as it can, before the faults; the stream keeps them as those of publish",
		Features: []Feature{feature("streams with a backlog", func(w *workload.Fill) string { return w.Target },
			check.StreamAccounting{})},
		light: []Spec{With(Fill, "FILLED", FillOptions{Messages: 200, Size: 64})},
	}, FillOptions{Size: traffic.PayloadBytes, Spread: 1}, func(o FillOptions, c *call) (Load, error) {
		w := &workload.Fill{Messages: o.Messages, Spread: o.Spread}
		l, err := c.publishers(&w.Streams, PublishOptions{Size: o.Size, Subjects: o.Subjects, Headers: o.Headers, TTL: o.TTL})
		l.Clients = clients(w)
		l.Begin = []engine.Step{engine.Do(fmt.Sprintf("fill %s with %d messages", c.To, o.Messages),
			func(ctx context.Context, _ *engine.Run) error { return w.Publish(ctx) })}
		l.claims = func(r *engine.Run) []reports.Claim {
			reportShortfall(r, w.Name())
			return []reports.Claim{c.intactClaim()}
		}
		if err == nil {
			err = c.checkFill(o)
		}
		return l, err
	})
}

// checkFill returns an error if the harness could not read back or record so many messages.
func (c *call) checkFill(o FillOptions) error {
	if o.Messages*o.Size > maxFillBytes {
		return fmt.Errorf("%d messages of %d bytes are more than the limit of 1 GiB", o.Messages, o.Size)
	}
	records := 0
	for i, s := range c.all[:c.index+1] {
		if s.Do == Fill {
			records += peek[FillOptions](s.Args).Messages * (&call{s, c.Context, c.all, i}).recordsPerMessage()
		}
	}
	if records > maxFillRecords {
		return fmt.Errorf("publishing and reading these messages takes %d records, and the limit is %d: lower "+
			"'messages', or have fewer copies and consumers of the stream", records, maxFillRecords)
	}
	return nil
}

// recordsPerMessage estimates the history records that one message produces: its publish, its
// read-back from the stream and from each mirror or sourcing stream, and its deliveries.
func (c *call) recordsPerMessage() int {
	n := 2 + len(c.copyingStreams())
	for _, s := range c.all {
		switch d, _ := Lookup(s.Do); {
		case !d.Has(Reads) || s.Stream() != c.To:
		case s.Do == OrderedConsumer:
			n += cmp.Or(peek[ReaderOptions](s.Args).Clients, traffic.Followers)
		default:
			n++
		}
	}
	return n
}

// reportShortfall notes in the report if the stream acknowledged fewer messages than the fill asked
// for.
func reportShortfall(r *engine.Run, name string) {
	var short []string
	r.Rec.Last(func(h *history.History) {
		for _, e := range h.Events {
			if e.Kind == check.KindMeasured && e.Name == name && e.Data["acked"] != e.Data["wanted"] {
				short = append(short, fmt.Sprintf("The whole %s: only %.0f of %.0f messages were acknowledged.", name,
					e.Data["acked"], e.Data["wanted"]))
			}
		}
	})
	for _, sentence := range short {
		r.NotExamined(sentence)
	}
}
