package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// responseTimeout is how long nats-server may take for one answer.
const responseTimeout = 30 * time.Second

var errSilent = fmt.Errorf("nats-server gave no answer for %s: has the stream a leader?", responseTimeout)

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
	return send(ctx, c, apiRequest(what, fence.Pass, body), resp)
}

// apiRequest returns a request to JetStream's API that a fence does not stop.
func apiRequest(what string, purpose fence.Purpose, body []byte) *nats.Msg {
	return &nats.Msg{Subject: "$JS.API." + what, Header: nats.Header{fence.Header: {string(purpose)}}, Data: body}
}

// callWithin is [call] for a request that nats-server may drop, and that is then worth repeating.
func callWithin(ctx context.Context, limit time.Duration, c *control.Client, what string, req, resp any) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := call(limited, c, what, req, resp)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return fmt.Errorf("nats-server gave no answer for %s: is a node down?", limit)
	}
	return err
}

// send takes an empty answer for a success.
func send(ctx context.Context, c *control.Client, request *nats.Msg, resp any) error {
	ctx, cancel := context.WithTimeoutCause(ctx, responseTimeout, errSilent)
	defer cancel()
	return sendUntilDone(ctx, c, request, resp)
}

// sendUntilDone is send without a timeout of its own. The caller ends the wait by canceling ctx with errSilent.
func sendUntilDone(ctx context.Context, c *control.Client, request *nats.Msg, resp any) error {
	msg, err := c.RequestMsg(ctx, request)
	switch {
	case err != nil && errors.Is(context.Cause(ctx), errSilent):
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
		return e.Code < http.StatusInternalServerError && !doubtful(err) || hasCode(err, server.JSStreamInvalidConfigF)
	}
	e, ok := errors.AsType[*control.Error](err)
	refusedByDaemon := ok && e.Code != control.Unavailable && e.Code != control.Unknown
	return refusedByDaemon || errors.Is(err, errUnknownPosition) || errors.Is(err, errDiffers) ||
		errors.Is(err, errNotDeleted) || errors.Is(err, errFenceChanged)
}

// doubtful reports whether a refusal may have a passing cause, but needs a person if it lasts. For
// example, the nodes learn only after seconds that a deleted stream has freed its storage.
func doubtful(err error) bool {
	return hasCode(err, server.JSStreamRestoreErrF, server.JSStorageResourcesExceededErr,
		server.JSMemoryResourcesExceededErr, server.JSStreamLimitsErrF, server.JSClusterNoPeersErrF,
		server.JSStreamUpdateErrF)
}

func hasCode(err error, codes ...server.ErrorIdentifier) bool {
	e, ok := errors.AsType[*jetstream.APIError](err)
	return ok && slices.Contains(codes, server.ErrorIdentifier(e.ErrorCode))
}

// denied reports whether the key lacks the right.
func denied(err error) bool {
	e, ok := errors.AsType[*control.Error](err)
	return ok && e.Code == control.Denied
}

// inUse reports whether a stream cannot be restored because there is one of its name.
func inUse(err error) bool { return hasCode(err, server.JSStreamNameExistRestoreFailedErr) }

func notFound(err error) bool { return errors.Is(err, jetstream.ErrStreamNotFound) }

func streamInfo(ctx context.Context, c *control.Client, name string) (jetstream.StreamInfo, error) {
	var i jetstream.StreamInfo
	return i, call(ctx, c, "STREAM.INFO."+name, nil, &i)
}

func deleteStream(ctx context.Context, c *control.Client, name string) error {
	return call(ctx, c, "STREAM.DELETE."+name, nil, nil)
}

// deleteProbe makes sure that there is no such probe or guard. Nodes may fail meanwhile. A user's stream needs a
// [streamDeletion].
func deleteProbe(ctx context.Context, c *control.Client, name string) error {
	if err := retry(ctx, func() error { return deleteStream(ctx, c, name) }); !notFound(err) {
		return err
	}
	return nil
}

// isOwnStream reports whether a move or a restore has created the named stream for its own purposes.
func isOwnStream(name string) bool {
	return slices.ContainsFunc([]string{probePrefix, moveProbePrefix, guardPrefix},
		func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// streamsNamed returns the names of the streams that begin with prefix.
func streamsNamed(ctx context.Context, c *control.Client, prefix string) ([]string, error) {
	names, err := StreamNames(ctx, c)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) }), err
}

// StreamNames returns the names of all streams of the users, in order.
func StreamNames(ctx context.Context, c *control.Client) ([]string, error) {
	return streamsWith(ctx, c, "")
}

// streamsWith returns the names of the streams that overlap with the subject; all, if it is empty.
func streamsWith(ctx context.Context, c *control.Client, subject string) ([]string, error) {
	return listNames(ctx, c, "STREAM.NAMES", subject, stepTimeout)
}

func consumerNames(ctx context.Context, c *control.Client, stream string) ([]string, error) {
	return listNames(ctx, c, "CONSUMER.NAMES."+stream, "", attemptTimeout)
}

func listNames(ctx context.Context, c *control.Client, what, subject string, wait time.Duration) ([]string, error) {
	var names []string
	for {
		var page struct {
			Total     int      `json:"total"`
			Streams   []string `json:"streams"`
			Consumers []string `json:"consumers"`
		}
		request := fields{"offset": len(names)}
		if subject != "" {
			request["subject"] = subject
		}
		err := retryFor(ctx, wait, func() error { return callWithin(ctx, attemptTimeout, c, what, request, &page) })
		if err != nil {
			return nil, err
		}
		more := slices.Concat(page.Streams, page.Consumers)
		if names = append(names, more...); len(more) == 0 || len(names) >= page.Total {
			return names, nil
		}
	}
}

// SilentStreams returns the names of the streams for which no node answers.
func SilentStreams(ctx context.Context, c *control.Client) (silent []string, err error) {
	collect := func(_ []existingStream, more []string) { silent = append(silent, more...) }
	if err := listStreams(ctx, c, collect); err != nil {
		return nil, err
	}
	return silent, nil
}

// listStreams calls each with every page of streams, and with the names of those that do not answer.
func listStreams(ctx context.Context, c *control.Client, each func(streams []existingStream, silent []string)) error {
	for offset := 0; ; {
		var page struct {
			Total   int              `json:"total"`
			Limit   int              `json:"limit"`
			Streams []existingStream `json:"streams"`
			Missing []string         `json:"missing"`
		}
		if err := call(ctx, c, "STREAM.LIST", map[string]int{"offset": offset}, &page); err != nil {
			return fmt.Errorf("list the streams: %w", err)
		}
		each(page.Streams, page.Missing)
		if offset += page.Limit; page.Limit == 0 || offset >= page.Total {
			return nil
		}
	}
}
