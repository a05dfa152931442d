package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file reads the application's streams back at the end of a run, so that the checkers can
// compare their contents with the publishes and deliveries that the tap recorded.
//
// The tap is the proxy between the user's application and the nodes.

const (
	// targetSuffix is appended to a stream's name to form its history target, which keeps the
	// application's messages apart from test clients' messages in the same stream.
	targetSuffix = " (application)"
	// catchUpTimeout allows for the time that nats-server may take to reconnect a mirror or source.
	catchUpTimeout  = 150 * time.Second
	catchUpInterval = 10 * time.Second
)

// Drain implements workload.Workload. It reads back the application's streams.
func (g *Runner) Drain(ctx context.Context, e *workload.Env) error {
	var errs []error
	for _, place := range g.scopes() {
		errs = append(errs, e.In(place).With(ctx, "app-reader", func(c *workload.Client) error {
			return g.readBack(ctx, e.Recorder, tap.Reader{JS: c.JS, Messages: c.Remaining, Suffix: targetSuffix})
		}))
	}
	if err := errors.Join(errs...); err != nil {
		notExamined(e.Recorder, "What became of the application's publishes: "+shorten(err.Error())+".")
		return err
	}
	g.recordMissingStreams(e)
	return nil
}

// scopes returns the distinct clusters or nodes that the instances connect to.
func (g *Runner) scopes() (scopes []workload.Scope) {
	for _, s := range g.Specs {
		if place := (workload.Scope{At: s.From}); !slices.Contains(scopes, place) {
			scopes = append(scopes, place)
		}
	}
	return scopes
}

// readBack records the contents of the application's streams. While a mirror or source lags, it
// reads them again for up to catchUpTimeout. Only the last read is recorded.
func (g *Runner) readBack(ctx context.Context, rec *history.Recorder, r tap.Reader) error {
	streams, err := g.tap.ReadBack(ctx, r)
	deadline := time.Now().Add(catchUpTimeout)
	for err == nil && time.Now().Before(deadline) && mirrorOrSourceLags(MergeHistories(snapshot(rec), streams)) {
		if !await.Sleep(ctx, catchUpInterval) {
			break
		}
		streams, err = g.tap.ReadBack(ctx, r)
	}
	for _, x := range streams.Events {
		rec.Event(x)
	}
	for _, x := range streams.Deliveries {
		rec.Delivery(x)
	}
	// An Item is one stored message, and a Drain records that a stream was read to its end.
	for _, x := range streams.Items {
		rec.Item(x)
	}
	for _, x := range streams.Drains {
		rec.Drain(x)
	}
	return err
}

func mirrorOrSourceLags(h *history.History) bool {
	return slices.ContainsFunc(Streams(h), func(s Stream) bool {
		return s.Copies && check.Judge(check.CatchUp{Target: s.Target}, h).Code == check.CodeBehind
	})
}

// recordMissingStreams records as absent each stream that acknowledged a publish but was not found by the
// read-back. A stream that no inventory found either may just be in another account or JetStream
// domain, so it counts as absent only in a single cluster without a custom server configuration.
func (g *Runner) recordMissingStreams(e *workload.Env) {
	spec := e.Cluster.Spec()
	noOtherAccountOrDomain := spec.Config == nil && len(spec.Layout().Clusters) == 1
	for _, s := range Streams(snapshot(e.Recorder)) {
		// Inventories are taken periodically during the run. config is "" if none of them found the stream.
		config := g.inventories.lastConfig(s.Name)
		readBack := s.Status != ""
		if !readBack && (noOtherAccountOrDomain || config != "") {
			use := &history.Use{
				Name:   s.Name,
				Usual:  true, // the stream is in the default account
				Shared: true, // it may have writers that the history lacks
				App:    true, // its publishes are in the application's traffic
			}
			e.Recorder.Event(history.MetadataEvent("the application has ended", history.Metadata{
				Target: s.Name + targetSuffix, Status: history.StreamAbsent, Config: cmp.Or(config, "{}"), Use: use}))
		}
	}
}

// MergeHistories returns a copy of h extended with streams, a result of [tap.Tap.ReadBack].
func MergeHistories(h, streams *history.History) *history.History {
	both := *h
	both.Events = slices.Concat(h.Events, streams.Events)
	both.Deliveries = slices.Concat(h.Deliveries, streams.Deliveries)
	both.Items = slices.Concat(h.Items, streams.Items)
	both.Drains = slices.Concat(h.Drains, streams.Drains)
	return &both
}

// Stream summarizes a stream that the application used.
type Stream struct {
	history.Metadata // state at the end of the run; Status is "" if it was not read back

	Name    string
	Acked   int      // acknowledged publishes by the application and its drivers
	Copies  bool     // the stream is a mirror or has sources
	Readers []string // durable consumers that delivered to the application and still exist
}

// Streams returns the application's streams in h, sorted by name.
func Streams(h *history.History) []Stream {
	type consumerKey struct{ stream, name string }
	byName, durable := map[string]Stream{}, map[consumerKey]bool{}
	// The read-back has recorded the final state of each stream and its consumers.
	for i := range h.Events {
		if m, ok := h.Events[i].Metadata(); ok && m.Use != nil && m.Use.App {
			config, _ := workload.ReadStream([]byte(m.Config)) // a deleted stream has no origins
			byName[m.Use.Name] = Stream{Metadata: m, Name: m.Use.Name, Copies: len(config.Origins()) > 0}
			for _, c := range m.Consumers {
				durable[consumerKey{stream: m.Use.Name, name: c.Name}] = isDurable(c)
			}
		}
	}
	// The traffic shows how they were used, and adds the streams that were not read back.
	for _, x := range h.Traffic {
		s, consumer := byName[x.Stream], consumerKey{stream: x.Stream, name: x.Consumer}
		switch {
		// A duplicate stores nothing new, but as the first ack it shows that the stream has stored a message.
		case x.IsAcknowledged() && (!x.Duplicate || s.Acked == 0):
			s.Name = x.Stream
			s.Acked++
		case x.Kind == history.AppDeliver && durable[consumer]:
			s.Readers = append(s.Readers, x.Consumer)
			delete(durable, consumer) // list it only once
		default:
			continue
		}
		byName[x.Stream] = s
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b Stream) int { return cmp.Compare(a.Name, b.Name) })
}

func isDurable(c history.ConsumerState) bool {
	var config struct {
		Durable string `json:"durable_name"`
	}
	return json.Unmarshal([]byte(c.Config), &config) == nil && config.Durable != ""
}
