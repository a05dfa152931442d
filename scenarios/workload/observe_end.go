package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

const (
	// linkAlive is more than the time between two heartbeats of a mirror or source.
	linkAlive = 2500 * time.Millisecond
	// linkSteady is how long a copy must be unchanged and without lag to have caught up.
	linkSteady = 4 * time.Second
	// stallWait is how long a connected copy, or a consumer beyond its ack_wait, may make no progress.
	stallWait = 30 * time.Second
	// repairWait is how long nats-server may take to connect a copy again, or to find acknowledged
	// messages that a new leader has missed.
	repairWait = 155 * time.Second
)

func (o *observer) info(ctx context.Context) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := o.c.JS.Stream(ctx, o.Use.Name)
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), led(s.CachedInfo())
}

// links looks at the mirror or the sources of the stream. It leaves out origins that the run lacks.
func (o *observer) links(info *jetstream.StreamInfo) (n int, alive, lagging bool) {
	alive = true
	for _, l := range append(slices.Clone(info.Sources), info.Mirror) {
		if l != nil && o.Use.Origins[originKey(l)] != "" {
			n, alive, lagging = n+1, alive && l.Active >= 0 && l.Active < linkAlive, lagging || l.Lag > 0
		}
	}
	return n, alive, lagging
}

// awaitLinks waits for a copy to connect: an origin with interest retention drops messages until
// then.
func (o *observer) awaitLinks(ctx context.Context) {
	_ = pace.Until(ctx, stallWait, catchUpEvery, func(ctx context.Context) error { // checkers judge one that does not
		info, err := o.info(ctx)
		if err != nil {
			return pace.Permanent(err)
		}
		if _, alive, _ := o.links(info); !alive {
			return errors.New("it is not connected")
		}
		return nil
	})
}

// catchUp reads the stream's consumers until the stream has caught up with its origins, and they
// have caught up with the stream. The readers stay, so that no consumer expires before it is described.
func (o *observer) catchUp(ctx context.Context) error {
	for _, name := range o.Use.Read {
		w := &Consume{Stream: o.Use.Name, Consumer: name, Target: o.Target, Group: Group{Members: []*Client{o.c}}}
		w.start(ctx)
		o.readers = append(o.readers, w)
	}
	err := waitForProgress(ctx, o.copying)
	for _, name := range o.Use.Read {
		err = errors.Join(err, waitForProgress(ctx, func(ctx context.Context) (progress, error) {
			info, err := o.c.consumerInfo(ctx, o.Use.Name, name)
			p := progress{at: info.Delivered.Seq, patience: stallWait,
				done: errors.Is(err, errNoConsumer) || err == nil && info.Pending == 0 && info.AckPending == 0}
			if info.AckPending > 0 {
				p.patience += slices.Max(append(info.config.BackOff, info.config.AckWait))
			}
			return p, err
		}))
	}
	return err
}

func (o *observer) copying(ctx context.Context) (progress, error) {
	info, err := o.info(ctx)
	if err != nil {
		return progress{done: errors.Is(err, jetstream.ErrStreamNotFound)}, err
	}
	n, alive, lagging := o.links(info)
	p := progress{done: alive && !lagging, at: info.State.LastSeq, patience: stallWait}
	if n > 0 {
		p.steady = linkSteady
	}
	if !alive {
		p.patience = repairWait
	}
	return p, nil
}

// awaitRemoval waits until an interest stream or a work queue has removed what its consumers are
// done with.
func (o *observer) awaitRemoval(ctx context.Context) error {
	if o.DescribeOnly {
		return nil
	}
	return waitForProgress(ctx, func(ctx context.Context) (progress, error) {
		info, err := o.info(ctx)
		if err != nil || info.Config.Retention == jetstream.LimitsPolicy {
			return progress{done: err == nil || errors.Is(err, jetstream.ErrStreamNotFound)}, err
		}
		left, err := o.leftOver(ctx, info)
		return progress{done: err == nil && !left, steady: check.RemovalGrace, patience: repairWait}, err
	})
}

// leftOver reports whether the stream has messages that no consumer seems to need.
func (o *observer) leftOver(ctx context.Context, stream *jetstream.StreamInfo) (bool, error) {
	if stream.State.Msgs == 0 {
		return false, nil
	}
	consumers, err := o.consumers(ctx)
	var filters []string
	for _, c := range consumers {
		if c.Pending > 0 || c.AckPending > 0 {
			if stream.Config.Retention == jetstream.InterestPolicy {
				return false, err
			}
		} else if slices.Contains(o.Use.Read, c.Name) {
			filters = append(filters, filtersOf(c.Config)...)
		}
	}
	if err != nil || stream.Config.Retention == jetstream.InterestPolicy {
		return !o.Use.Shared, err
	}
	for _, f := range filters {
		if _, err := o.c.getWithRetry(ctx, o.Use.Name, msgGet{Seq: 1, Next: f}); !errors.Is(err, errNone) {
			return true, err
		}
	}
	return false, nil
}

func originKey(l *jetstream.StreamSourceInfo) string {
	if l.External == nil {
		return history.OriginKey(l.Name, "")
	}
	return history.OriginKey(l.Name, l.External.APIPrefix)
}

// filtersOf returns the subjects that a consumer selects, given its configuration as JSON.
func filtersOf(config string) []string {
	var c struct {
		One  string   `json:"filter_subject"`
		Many []string `json:"filter_subjects"`
	}
	if _ = json.Unmarshal([]byte(config), &c); len(c.Many) > 0 { // consumerInfo has decoded it before
		return c.Many
	}
	return []string{cmp.Or(c.One, ">")}
}
