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
	"github.com/unibus/unibus/sut/await"
)

const (
	// targetSuffix keeps the application's messages of a stream apart from those of test clients.
	targetSuffix = " (application)"
	// copyPatience is how long nats-server may take to connect a mirror or a source again.
	copyPatience = 150 * time.Second
	copyPoll     = 10 * time.Second
)

// Drain implements workload.Workload.
func (g *Guest) Drain(ctx context.Context, e *workload.Env) error {
	var errs []error
	for _, place := range g.places() {
		errs = append(errs, e.In(place).With(ctx, "app-reader", func(c *workload.Client) error {
			return g.readBack(ctx, e.Recorder, tap.Reader{JS: c.JS, Messages: c.Remaining, Suffix: targetSuffix})
		}))
	}
	if err := errors.Join(errs...); err != nil {
		notExamined(e.Recorder, "What became of the application's publishes: "+shorten(err.Error())+".")
		return err
	}
	g.recordVanished(e)
	return nil
}

// places lists where the instances connect.
func (g *Guest) places() (all []workload.Scope) {
	for _, s := range g.Specs {
		if place := (workload.Scope{At: s.From}); !slices.Contains(all, place) {
			all = append(all, place)
		}
	}
	return all
}

// readBack records the application's streams, once its copies have caught up.
func (g *Guest) readBack(ctx context.Context, rec *history.Recorder, r tap.Reader) error {
	streams, err := g.tap.ReadBack(ctx, r)
	for end := time.Now().Add(copyPatience); err == nil && time.Now().Before(end) &&
		lags(Join(snapshot(rec), streams)) && await.Sleep(ctx, copyPoll); {
		streams, err = g.tap.ReadBack(ctx, r)
	}
	for _, x := range streams.Events {
		rec.Event(x)
	}
	for _, x := range streams.Deliveries {
		rec.Delivery(x)
	}
	for _, x := range streams.Items {
		rec.Item(x)
	}
	for _, x := range streams.Drains {
		rec.Drain(x)
	}
	return err
}

func lags(h *history.History) bool {
	return slices.ContainsFunc(Streams(h), func(s Stream) bool {
		return s.Copies && check.Judge(check.CatchUp{Target: s.Target}, h).Code == check.CodeBehind
	})
}

// recordVanished describes the streams that have acknowledged publishes, and were not found at the end. One that was
// never found may be in another account or domain.
func (g *Guest) recordVanished(e *workload.Env) {
	spec := e.Cluster.Spec()
	onlyPlace := spec.Config == nil && len(spec.Layout().Clusters) == 1
	for _, s := range Streams(snapshot(e.Recorder)) {
		config := g.stock.lastConfig(s.Name)
		if s.Status == "" && (onlyPlace || config != "") {
			e.Recorder.Event(history.MetadataEvent("the application has ended", history.Metadata{
				Target: s.Name + targetSuffix, Status: history.StreamAbsent, Config: cmp.Or(config, "{}"),
				Use: &history.Use{Name: s.Name, Usual: true, Shared: true, App: true}}))
		}
	}
}

// Join returns a record with what [tap.Tap.ReadBack] has returned.
func Join(h, streams *history.History) *history.History {
	both := *h
	both.Events, both.Deliveries = slices.Concat(h.Events, streams.Events), slices.Concat(h.Deliveries, streams.Deliveries)
	both.Items, both.Drains = slices.Concat(h.Items, streams.Items), slices.Concat(h.Drains, streams.Drains)
	return &both
}

// Stream is one that the application has used.
type Stream struct {
	history.Metadata // at the end; without a Status if it was not read back

	Name    string
	Acked   int      // publishes of the application and its drivers
	Copies  bool     // it is a mirror, or has sources
	Readers []string // its durable consumers that delivered to the application, and still exist
}

// Streams lists those of a record, by name.
func Streams(h *history.History) []Stream {
	byName, unread := map[string]Stream{}, map[[2]string]bool{}
	for i := range h.Events {
		if m, ok := h.Events[i].Metadata(); ok && m.Use != nil && m.Use.App {
			own, _ := workload.ReadStream([]byte(m.Config)) // one that is gone has no origins
			byName[m.Use.Name] = Stream{Metadata: m, Name: m.Use.Name, Copies: len(own.Origins()) > 0}
			for _, c := range m.Consumers {
				unread[[2]string{m.Use.Name, c.Name}] = isDurable(c)
			}
		}
	}
	for _, x := range h.Traffic {
		s, consumer := byName[x.Stream], [2]string{x.Stream, x.Consumer}
		switch {
		case x.IsAcknowledged() && (!x.Duplicate || s.Acked == 0):
			s.Name, s.Acked = x.Stream, s.Acked+1
		case x.Kind == history.AppDeliver && unread[consumer]:
			s.Readers, unread[consumer] = append(s.Readers, x.Consumer), false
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
