package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file sends an archive as nats-server's streamSnapshot does. Each full chunk has a reply subject, on which the
// receiver acknowledges it, and only a window of chunks may be unacknowledged. An empty message ends the snapshot, and
// its status says whether the snapshot is complete.

// The defaults and limits of nats-server.
const (
	minSize                          = 1 << 10 // of a chunk, and of the window
	defaultChunkSize, maxChunkSize   = 128 << 10, 1 << 20
	defaultWindowSize, maxWindowSize = 8 << 20, 32 << 20

	ackTimeout   = 5 * time.Second
	interestWait = 2 * time.Second // for the receiver's subscription to reach this node
)

var (
	errNoInterest = errors.New("no interest")
	errNoAck      = errors.New("no flow response")
)

// A sender is an io.Writer that sends chunks to a snapshot's receiver.
type sender struct {
	stream     seam.Machine
	subject    string
	ackSubject string
	unacked    chan struct{} // has an element for each chunk in flight
	interest   chan bool     // receives a value whenever the receiver's subscription appears or disappears
	nodeStops  <-chan struct{}
	streamDone <-chan struct{}
	aborted    chan error

	chunk []byte // the next chunk so far; its capacity is the chunk size
	sent  int    // number of full chunks
}

// send sends what write writes, and then the final status.
func (j *job) send(ctx context.Context, write func(*sender) error) error {
	chunkSize := min(max(cmp.Or(j.request.ChunkSize, defaultChunkSize), minSize), maxChunkSize)
	windowSize := min(max(cmp.Or(j.request.WindowSize, defaultWindowSize), chunkSize), maxWindowSize)
	s := &sender{
		stream: j.stream, subject: j.request.DeliverSubject,
		ackSubject: fmt.Sprintf("$JS.SNAPSHOT.ACK.%s.%s", j.call.Stream(), nuid.Next()),
		unacked:    make(chan struct{}, windowSize/chunkSize), interest: make(chan bool, 1),
		nodeStops: ctx.Done(), streamDone: j.stream.Done(), aborted: make(chan error, 1),
		chunk: make([]byte, 0, chunkSize),
	}
	err := j.transfer(s, write)
	s.stream.Send(s.subject, "", s.finalStatus(err), nil)
	return err
}

// transfer sends what write writes, while s is subscribed to the receiver's acks and to changes of its interest.
func (j *job) transfer(s *sender, write func(*sender) error) error {
	conn := j.Conns[j.call.Account.Name]
	acks, err := conn.Subscribe(s.ackSubject+".>", func(*nats.Msg) {
		select {
		case <-s.unacked:
		default:
		}
	})
	if err != nil {
		return fmt.Errorf("subscribe to the acks: %w", err)
	}
	defer acks.Unsubscribe() //nolint:errcheck // fails only with the connection
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("subscribe to the acks: %w", err)
	}

	subscriptions := seam.Subscriptions(j.call.Account)
	if err := subscriptions.RegisterNotification(s.subject, s.interest); err != nil {
		return fmt.Errorf("watch the interest in %q: %w", s.subject, err)
	}
	defer subscriptions.ClearNotification(s.subject, s.interest)
	if !<-s.interest {
		select {
		case <-s.interest:
		case <-time.After(interestWait): // send anyway: a receiver behind a gateway never shows up in this list
		}
	}
	if err := write(s); err != nil {
		return err
	}
	return s.sendRest()
}

// sendRest sends the last, incomplete chunk, which the receiver does not acknowledge.
func (s *sender) sendRest() error {
	if len(s.chunk) == 0 {
		return nil
	}
	if err := s.waitForWindow(); err != nil {
		return err
	}
	s.stream.Send(s.subject, "", nil, s.chunk)
	return nil
}

// Write sends each chunk that p completes. It blocks while the window is full.
func (s *sender) Write(p []byte) (written int, _ error) {
	for written < len(p) {
		n := min(len(p)-written, cap(s.chunk)-len(s.chunk))
		s.chunk = append(s.chunk, p[written:written+n]...)
		if len(s.chunk) == cap(s.chunk) {
			if err := s.waitForWindow(); err != nil {
				return written, err
			}
			s.sent++
			s.stream.Send(s.subject, fmt.Sprintf("%s.%d.%d", s.ackSubject, len(s.chunk), s.sent), nil, s.chunk)
			s.chunk = s.chunk[:0]
		}
		written += n
	}
	return written, nil
}

func (s *sender) waitForWindow() error {
	timeout := time.NewTimer(ackTimeout)
	defer timeout.Stop()
	select {
	case s.unacked <- struct{}{}:
		return nil
	case <-timeout.C:
		return errNoAck
	case <-s.interest:
		return errNoInterest
	case <-s.nodeStops:
		return errNodeStops
	case <-s.streamDone:
		return errStreamStops
	case err := <-s.aborted:
		return err
	}
}

// abort makes a Write that waits for the window fail. Any goroutine may call it, once.
func (s *sender) abort(err error) { s.aborted <- err }

// finalStatus returns the header of the last message.
func (s *sender) finalStatus(err error) []byte {
	var status string
	switch {
	case errors.Is(err, errNoInterest):
		status = "408 No Interest"
	case errors.Is(err, errNoAck):
		status = "408 No Flow Response"
	case err != nil:
		status = "500 " + strings.Join(strings.Fields(err.Error()), " ") // a line break would end the header
	case s.sent > 0:
		status = "204"
	default:
		return nil // nats-server sends no status after an archive that is smaller than a chunk
	}
	return []byte("NATS/1.0 " + status + "\r\n\r\n")
}
