package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const (
	chunkSize = 128 << 10
	// window is what nats-server sends ahead. It shares a queue with the acknowledgements to the
	// stream's clients, so a large one delays them.
	window = 1 << 20
	// stall is how long nats-server waits for the next part of a stream that it restores.
	stall = 5 * time.Second
)

// meta is what nats-server must know before it restores a stream. It stays as the server wrote it,
// because a newer server has settings that this program does not know.
type meta struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
}

// snapshot is a stream that nats-server sends.
type snapshot struct {
	meta meta
	sub  *nats.Subscription
}

func openSnapshot(ctx context.Context, c *control.Client, stream string, consumers bool) (*snapshot, error) {
	sub, err := c.Conn().SubscribeSync(c.Conn().NewInbox())
	if err != nil {
		return nil, err
	}
	s := &snapshot{sub: sub}
	request := map[string]any{"deliver_subject": sub.Subject, "chunk_size": chunkSize, "window_size": window,
		"no_consumers": !consumers}
	if err := call(ctx, c, "STREAM.SNAPSHOT."+stream, request, &s.meta); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *snapshot) close() { _ = s.sub.Unsubscribe() } // fails only with the connection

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

func (s *snapshot) next(ctx context.Context) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	return s.sub.NextMsgWithContext(ctx)
}

func (s Stream) reader() io.Reader { return io.NewSectionReader(s.data, 0, s.data.Size()) }

// lower gives a restored stream the limits back that were lifted for it.
func (s Stream) lower(ctx context.Context, c *control.Client) error {
	if len(s.lifted()) == 0 {
		return nil
	}
	if err := call(ctx, c, "STREAM.UPDATE."+s.Name, s.meta.Config, nil); err != nil {
		return fmt.Errorf("set its limits again: %w", err)
	}
	return nil
}

// restore sends data to nats-server, which then creates the stream with lifted limits. If that
// fails, no part of the stream stays.
func (s Stream) restore(ctx context.Context, c *control.Client, data io.Reader, progress func(copied int64)) error {
	config, err := s.lifted().set(s.meta.Config)
	if err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	var to struct {
		Subject string `json:"deliver_subject"`
	}
	// No answer comes if the cluster has chosen a node that is down. Another attempt chooses again.
	err = callWithin(ctx, silence/2, c, "STREAM.RESTORE."+s.Name, meta{config, s.meta.State}, &to)
	if refused(err) {
		return notBegun{err}
	}
	if err == nil {
		if err = upload(ctx, c, to.Subject, data, progress); err == nil {
			return nil
		}
		end(ctx, c, to.Subject)
	}
	if e := deleteStream(context.WithoutCancel(ctx), c, s.Name); e != nil && !notFound(e) {
		return fmt.Errorf("%w; the incomplete stream could not be deleted: %w; delete it", err, e)
	}
	return fmt.Errorf("%w; the incomplete stream is deleted", err)
}

// notBegun is the error of a restore that has created nothing.
type notBegun struct{ error }

func (e notBegun) Unwrap() error { return e.error }

// end tells nats-server that no more comes, and waits until it has unpacked the rest. If the stream is
// deleted meanwhile, the server finds its own files missing, and the node must start again.
func end(ctx context.Context, c *control.Client, subject string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stall)
	defer cancel()
	_ = send(ctx, c, subject, nil, nil) // after an error the server gives up by itself
}

func upload(ctx context.Context, c *control.Client, subject string, data io.Reader, progress func(copied int64)) error {
	buf := make([]byte, min(chunkSize, c.Conn().MaxPayload()))
	start := time.Now()
	for copied := int64(0); ; {
		n, err := io.ReadAtLeast(data, buf, 1)
		if err != nil && err != io.EOF { //nolint:errorlint // a wrapped EOF is a copy that is cut short
			return err
		}
		err = send(ctx, c, subject, buf[:n], nil)
		for copied == 0 && errors.Is(err, nats.ErrNoResponders) && time.Since(start) < stall &&
			await.Sleep(ctx, settlePoll) { // the connected node does not know the subject yet, so no node has the chunk
			err = send(ctx, c, subject, buf[:n], nil)
		}
		if copied > 0 && errors.Is(err, nats.ErrNoResponders) {
			return fmt.Errorf("the node has stopped, or has given up after %v without progress: %w", stall, err)
		}
		if err != nil || n == 0 { // an empty chunk is the end
			return err
		}
		copied += int64(n)
		progress(copied)
	}
}
