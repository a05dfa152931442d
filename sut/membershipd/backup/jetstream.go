package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// silence is how long nats-server may take for one answer.
const silence = 30 * time.Second

var errSilent = fmt.Errorf("nats-server gave no answer for %s: has the stream a leader?", silence)

// call sends one request to JetStream's API. The error is an [*jetstream.APIError] or a
// [*control.Error] if the request was refused.
func call(ctx context.Context, c *control.Client, what string, req, resp any) error {
	var body []byte
	if req != nil {
		var err error
		if body, err = json.Marshal(req); err != nil {
			return err
		}
	}
	return send(ctx, c, "$JS.API."+what, body, resp)
}

// send takes an empty answer for a success.
func send(ctx context.Context, c *control.Client, subject string, body []byte, resp any) error {
	limited, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	msg, err := c.Request(limited, subject, body)
	switch {
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		return errSilent
	case err != nil || len(msg.Data) == 0:
		return err
	}
	var answer struct {
		Error *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(msg.Data, &answer); err != nil {
		return fmt.Errorf("decode the answer of nats-server: %w", err)
	}
	if answer.Error != nil {
		return answer.Error
	}
	if resp == nil {
		return nil
	}
	return json.Unmarshal(msg.Data, resp)
}

// refused reports whether the request had certainly no effect.
func refused(err error) bool {
	_, byServer := errors.AsType[*jetstream.APIError](err)
	_, byRights := errors.AsType[*control.Error](err)
	return byServer || byRights
}

// final reports whether a repetition of the request would be refused, too.
func final(err error) bool {
	if e, ok := errors.AsType[*jetstream.APIError](err); ok {
		return e.Code < http.StatusInternalServerError
	}
	e, ok := errors.AsType[*control.Error](err)
	return ok && e.Code != control.Unavailable && e.Code != control.Unknown
}

// inUse reports whether a stream cannot be restored because there is one of its name.
func inUse(err error) bool {
	const streamNameExists = 10130 // of nats-server
	e, ok := errors.AsType[*jetstream.APIError](err)
	return ok && e.ErrorCode == streamNameExists
}

func notFound(err error) bool { return errors.Is(err, jetstream.ErrStreamNotFound) }

func streamInfo(ctx context.Context, c *control.Client, name string) (jetstream.StreamInfo, error) {
	var i jetstream.StreamInfo
	return i, call(ctx, c, "STREAM.INFO."+name, nil, &i)
}

func deleteStream(ctx context.Context, c *control.Client, name string) error {
	return call(ctx, c, "STREAM.DELETE."+name, nil, nil)
}

// StreamNames returns the names of all streams of the users, in order.
func StreamNames(ctx context.Context, c *control.Client) ([]string, error) {
	var names []string
	for {
		var page struct {
			Total   int      `json:"total"`
			Streams []string `json:"streams"`
		}
		ask := func() error { return call(ctx, c, "STREAM.NAMES", map[string]int{"offset": len(names)}, &page) }
		if err := insist(ctx, ask); err != nil {
			return nil, err
		}
		names = append(names, page.Streams...)
		if len(page.Streams) == 0 || len(names) >= page.Total {
			return names, nil
		}
	}
}

// SilentStreams returns the names of the streams for which no node answers.
func SilentStreams(ctx context.Context, c *control.Client) (silent []string, err error) {
	for offset := 0; ; {
		var page struct {
			Total   int      `json:"total"`
			Limit   int      `json:"limit"`
			Missing []string `json:"missing"`
		}
		if err := call(ctx, c, "STREAM.LIST", map[string]int{"offset": offset}, &page); err != nil {
			return nil, fmt.Errorf("list the streams: %w", err)
		}
		silent = append(silent, page.Missing...)
		if offset += page.Limit; page.Limit == 0 || offset >= page.Total {
			return silent, nil
		}
	}
}
