package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	chunkSize = 128 << 10
	// backupWindow is the most that nats-server sends ahead. It shares a queue with the acknowledgements to the
	// stream's clients, so a large one delays them.
	backupWindow = 1 << 20
	// scanWindow is that for a stream that is moved or was just restored.
	scanWindow = 8 << 20
	// distant is the round trip from which on a small window slows a snapshot down.
	distant = 2 * time.Millisecond
	// worthGauging is how long a snapshot must take with the smallest window.
	worthGauging = 10 * time.Second
	// chunkTimeout is how long nats-server waits for the next part of a stream that it restores.
	chunkTimeout = 5 * time.Second
)

// meta is what nats-server must know before it restores a stream. It stays as the server wrote it,
// because a newer server has settings that this program does not know.
type meta struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
}

// snapshot is a stream that nats-server sends.
type snapshot struct {
	meta      meta
	positions sourcePositions // nil unless the server reports them, as membershipd does
	sub       *nats.Subscription
	link      *downlink
	sender    *senderWatch
	release   func()
}

// snapshotRequest is a request for a snapshot.
type snapshotRequest struct {
	stream    string
	size      int64                  // of the stream
	leader    *jetstream.ClusterInfo // as it was just before; nil outside a cluster
	window    int64                  // at most
	consumers bool
	timeout   time.Duration // for the answer
}

func openSnapshot(ctx context.Context, c clusterClient, o snapshotRequest) (*snapshot, error) {
	gauge(ctx, c, o)
	return o.place(ctx, c)
}

// gauge measures the link to a distant server with the beginning of a large stream. A snapshot keeps its first window,
// and the smallest one would leave a fast link idle for most of each round trip.
func gauge(ctx context.Context, c clusterClient, o snapshotRequest) {
	if o.size <= minWindow || c.link.window() >= o.window || !c.versionAtLeast(versionArchive) {
		return // earlier releases refuse a snapshot until they have noticed the end of the last one
	}
	if rtt := roundTrip(ctx, c); rtt < distant || time.Duration(o.size/minWindow)*rtt < worthGauging {
		return
	}
	o.consumers = false
	s, err := o.place(ctx, c)
	if err != nil {
		return // the real snapshot reports that
	}
	defer s.close()
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = s.copy(brief, io.Discard, func(int64) {}) // the same
	roundTrip(ctx, c)                             // waits for what is still under way
}

// roundTrip returns 0 if the server does not answer.
func roundTrip(ctx context.Context, c clusterClient) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	began := time.Now()
	if c.Conn().FlushWithContext(ctx) != nil {
		return 0
	}
	return time.Since(began)
}

func (o snapshotRequest) place(ctx context.Context, c clusterClient) (*snapshot, error) {
	window, release, err := c.link.reserve(ctx, o.size, o.window)
	if err != nil {
		return nil, err
	}
	sub, err := c.Conn().SubscribeSync(c.Conn().NewInbox())
	if err != nil {
		release()
		return nil, err
	}
	s := &snapshot{sub: sub, link: c.link, sender: watchSender(c.Client, o.stream, o.leader), release: release}
	request := fields{"deliver_subject": sub.Subject, "chunk_size": min(chunkSize, window/4), "window_size": window,
		"no_consumers": !o.consumers}
	var response struct {
		meta
		SourcePositions []*uint64 `json:"source_positions"`
	}
	ask := func(ctx context.Context) error {
		return callWithin(ctx, o.timeout, c.Client, "STREAM.SNAPSHOT."+o.stream, request, &response)
	}
	if err = s.sender.await(ctx, ask); hasCode(err, server.JSInvalidJSONErr) { // 2.12 refuses a request with a window
		delete(request, "window_size")
		err = s.sender.await(ctx, ask)
	}
	if err == nil {
		s.meta = response.meta
		s.positions, err = reportedPositions(response.Config, response.SourcePositions)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *snapshot) close() {
	_ = s.sub.Unsubscribe() // fails only with the connection
	s.release()
}

// copy writes the stream to out. It acknowledges what it has written, so that nats-server sends no
// faster.
func (s *snapshot) copy(ctx context.Context, out io.Writer, progress func(copied int64)) error {
	for copied := int64(0); ; {
		msg, err := s.next(ctx)
		if err != nil {
			return fmt.Errorf("the snapshot stopped after %d bytes: %w", copied, err)
		}
		if len(msg.Data) == 0 {
			if code := msg.Header.Get("Status"); code != "" && code != "204" {
				return fmt.Errorf("nats-server ended the snapshot: %s", msg.Header.Get("Description"))
			}
			return nil
		}
		s.link.recordReceived(len(msg.Data))
		if _, err := out.Write(msg.Data); err != nil {
			return err
		}
		if msg.Reply != "" {
			if err := msg.Respond(nil); err != nil {
				return err
			}
		}
		copied += int64(len(msg.Data))
		progress(copied)
	}
}

func (s *snapshot) next(ctx context.Context) (msg *nats.Msg, _ error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	err := s.sender.await(ctx, func(ctx context.Context) (err error) {
		msg, err = s.sub.NextMsgWithContext(ctx)
		return err
	})
	return msg, err
}

func (s Stream) snapshotReader() io.Reader { return io.NewSectionReader(s.data, 0, s.data.Size()) }

// resetLimits gives a restored stream the limits back that were raised for it.
func (s Stream) resetLimits(ctx context.Context, c *control.Client) error {
	if len(s.raisedLimits()) == 0 {
		return nil
	}
	if err := call(ctx, c, "STREAM.UPDATE."+s.Name, s.meta.Config, nil); err != nil {
		return fmt.Errorf("set its limits again: %w", err)
	}
	return nil
}

// restore sends data to nats-server, which then creates the stream with raised limits. After an error
// other than [notStartedError], a part of the stream or all of it may exist.
func (s Stream) restore(ctx context.Context, c *control.Client, data io.Reader, progress func(copied int64)) error {
	config, err := s.raisedLimits().set(s.meta.Config)
	if err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	var to struct {
		Subject string `json:"deliver_subject"`
	}
	// No answer comes if the cluster has chosen a node that is down. Another attempt chooses again.
	err = callWithin(ctx, responseTimeout/2, c, "STREAM.RESTORE."+s.Name, meta{config, s.meta.State}, &to)
	if refused(err) {
		return notStartedError{err}
	}
	if err != nil {
		return err
	}
	if err = upload(ctx, c, s.Name, to.Subject, data, progress); err != nil {
		end(ctx, c, to.Subject)
	}
	return err
}

// notStartedError is the error of a restore that has created nothing.
type notStartedError struct{ error }

func (e notStartedError) Unwrap() error { return e.error }
