package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file detects the messages that publishers lose at a fence.
//
// A publisher that waits for an ack gets an error from a fenced stream, and can retry. A publisher that sets no reply
// subject cannot be told, and its message is lost. The command therefore subscribes to a stream's subjects for as long
// as the stream is fenced, counts such messages, and fails if there were any.
//
// The subscription has a side effect: the server no longer tells publishers that there are no responders. Unless a
// guard stream rejects them (move_guard.go), the watch does that in the server's place. It must never reject a message
// that the stream stores, so it begins just after the fence is set, and ends just before the fence is lifted.

// Values for the parameter reject of publishWatch.watch.
const (
	rejectPublishes = true
	onlyCount       = false
)

// A publishWatch counts the publishes without a reply subject that are sent to fenced streams. It is safe for
// concurrent use.
type publishWatch struct {
	// connect opens a connection of the watch's own, so that busy publishers cannot delay a snapshot, or get the
	// command disconnected as a slow consumer.
	connect func() (*nats.Conn, error)

	mu      sync.Mutex
	conn    *nats.Conn // nil until a stream is watched
	streams map[string]*watchedStream
}

type watchedStream struct {
	config config
	subs   []*nats.Subscription
	lost   atomic.Uint64
	err    error // why the count may be too low
}

func newPublishWatch(c *control.Client) *publishWatch {
	return &publishWatch{streams: map[string]*watchedStream{}, connect: func() (*nats.Conn, error) {
		options := c.Conn().Opts
		options.ClosedCB, options.DisconnectedErrCB, options.ReconnectedCB = nil, nil, nil
		options.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // unwatch reads the last error
		return options.Connect()
	}}
}

// watch begins to count the lost publishes of a stream that has just been fenced.
func (w *publishWatch) watch(s *streamDetails, reject bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(s.config.Subjects) == 0 {
		return
	}
	stream := &watchedStream{config: s.config}
	w.streams[s.config.Name] = stream
	if w.conn == nil {
		if w.conn, stream.err = w.connect(); stream.err != nil {
			return
		}
	}
	handle := func(m *nats.Msg) {
		switch {
		case strings.HasPrefix(m.Subject, "$JS.EVENT."): // advisories, most of which the command itself causes
		case m.Reply == "" || s.extraConfig.NoAck:
			stream.lost.Add(1)
		case reject:
			_ = m.RespondMsg(&nats.Msg{Header: nats.Header{"Status": {"503"}}}) // else the publisher times out
		}
	}
	for _, subject := range s.config.Subjects {
		sub, err := w.conn.Subscribe(subject, handle)
		if err != nil {
			stream.err = err
			return
		}
		stream.subs = append(stream.subs, sub)
	}
	stream.err = w.conn.FlushTimeout(attemptTimeout)
}

// unwatch ends the watch of the stream with this configuration, and of every stream whose subjects overlap with its
// subjects. Call it before that stream accepts publishes.
func (w *publishWatch) unwatch(opened config) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, s := range w.streams {
		if name == opened.Name || slices.ContainsFunc(s.config.Subjects, opened.overlapsSubject) {
			w.end(s)
		}
	}
}

// end unsubscribes from a stream's subjects, and handles the messages that have already arrived.
func (w *publishWatch) end(s *watchedStream) {
	if len(s.subs) == 0 {
		return
	}
	errs := []error{s.err, w.conn.LastError()} // such as a missing permission, or dropped messages
	if !w.conn.IsConnected() || w.conn.Stats().Reconnects > 0 {
		errs = append(errs, errors.New("the connection was interrupted"))
	}
	for _, sub := range s.subs {
		errs = append(errs, drain(sub))
	}
	s.subs, s.err = nil, errors.Join(errs...)
}

// drain ends a subscription, and waits until its handler has processed the remaining messages.
func drain(sub *nats.Subscription) error {
	closed := sub.StatusChanged(nats.SubscriptionClosed)
	if err := sub.Drain(); err != nil {
		return err
	}
	select {
	case <-closed:
		return nil
	case <-time.After(attemptTimeout):
		return errors.Join(nats.ErrDrainTimeout, sub.Unsubscribe())
	}
}

// close ends all watches. It returns a note for each stream that could not be watched throughout, and an error if a
// message was lost.
func (w *publishWatch) close() (notes []string, lost error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var counts []string
	for _, name := range slices.Sorted(maps.Keys(w.streams)) {
		s := w.streams[name]
		w.end(s)
		if n := s.lost.Load(); n > 0 {
			counts = append(counts, fmt.Sprintf("%d in stream %s", n, name))
		} else if s.err != nil {
			notes = append(notes, fmt.Sprintf("stream %s: not checked for publishers that wait for no ack: %s", name,
				reason(s.err)))
		}
	}
	w.conn.Close() // safe on nil
	if len(counts) > 0 {
		lost = fmt.Errorf("publishers that wait for no ack have lost messages while their stream was fenced (%s): "+
			"publish those messages again", strings.Join(counts, ", "))
	}
	return notes, lost
}
