package restore

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file checks the contents of the second backup. The stream checker looks only at a stream's last read-back, which
// follows the restore of the first backup. So the stream that the second backup restores is compared with the original
// stream by a digest instead.

const (
	streamLimit = 2 * time.Minute // for reading or purging the stream, with all retries
	// requestTimeout applies to each request and not to a whole read, which can be slow on a busy machine.
	requestTimeout = 5 * time.Second
)

// contents summarizes the messages of the stream.
type contents struct {
	messages     uint64
	payloadBytes int64
	digest       []byte // of each message's sequence, timestamp, subject, headers and payload
}

// String returns a text that is equal for equal contents.
func (c contents) String() string {
	return fmt.Sprintf("%d messages with the digest %.8x", c.messages, c.digest)
}

func (a *archive) readOriginal(ctx context.Context, r *engine.Run) (err error) {
	a.original, err = readContents(ctx, r)
	return err
}

// restoreSecond replaces the stream with the copy in the second backup, and measures the result.
func (a *archive) restoreSecond(ctx context.Context, r *engine.Run) error {
	// Without the purge, a restore that did nothing would leave the expected messages in place.
	if err := retryWithClient(ctx, r, "purge of "+stream, purge); err != nil {
		return err
	}
	c := &operator.Command{Name: "restore-2"}
	exit, err := c.Run(ctx, r, "restore", a.file("second.tar"), "--stream", stream, "--replace", stream)
	if err != nil {
		return err
	}
	var restored contents
	if exit == 0 {
		if restored, err = readContents(ctx, r); err != nil {
			return err
		}
	}
	r.Measure(secondRestore, c.Output(),
		map[string]any{"exit": exit, "restored": restored.String(), "original": a.original.String()})
	return nil
}

func purge(ctx context.Context, c *workload.Client) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := c.JS.Stream(ctx, stream)
	if err != nil {
		return err
	}
	return s.Purge(ctx)
}

func readContents(ctx context.Context, r *engine.Run) (found contents, err error) {
	err = retryWithClient(ctx, r, "complete read of "+stream, func(ctx context.Context, c *workload.Client) error {
		request, cancel := context.WithTimeout(ctx, requestTimeout)
		s, err := c.JS.Stream(request, stream)
		cancel()
		if err != nil {
			return err
		}
		state, hash := s.CachedInfo().State, sha256.New()
		found = contents{messages: state.Msgs}
		// Nothing deletes single messages. If the stream has a gap, its count alone differs from the original's.
		if state.Msgs == 0 || state.NumDeleted > 0 {
			return nil
		}
		for seq := state.FirstSeq; seq <= state.LastSeq; seq++ {
			request, cancel := context.WithTimeout(ctx, requestTimeout)
			m, err := s.GetMsg(request, seq)
			cancel()
			if err != nil {
				return fmt.Errorf("get message %d: %w", seq, err)
			}
			// A hash accepts every write.
			_, _ = fmt.Fprintln(hash, m.Sequence, m.Time.UnixNano(), m.Subject, m.Header, sha256.Sum256(m.Data))
			found.payloadBytes += int64(len(m.Data))
		}
		found.digest = hash.Sum(nil)
		return nil
	})
	return found, err
}

// retryWithClient retries attempt until it succeeds. what names the awaited result in the error.
func retryWithClient(ctx context.Context, r *engine.Run, what string,
	attempt func(context.Context, *workload.Client) error) error {
	return r.Env.With(ctx, "archive-admin", func(c *workload.Client) error {
		var last error
		err := r.Until(ctx, streamLimit, what, func(ctx context.Context) bool {
			last = attempt(ctx, c)
			return last == nil
		})
		if err != nil && last != nil {
			return fmt.Errorf("%w: %w", err, last)
		}
		return err
	})
}
