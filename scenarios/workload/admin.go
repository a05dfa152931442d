package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/faults"
	unibus "github.com/unibus/unibus/sut/client"
)

// This file implements the connections for package faults' operator actions, which do not use nats.go themselves.
// An action retries every error except one that wraps faults.ErrRefused, so the main job here is to tell
// permanent errors from transient ones. An Env holds the cluster and the credentials, and e.In selects the
// account and the nodes.

const (
	maxSnapshot  = 512 << 20        // bytes; the harness keeps a backup in memory
	chunkTimeout = 30 * time.Second // timeout for the next chunk of a snapshot
)

// Operator returns the handle through which operator actions, such as a purge or a backup, connect to the cluster.
// Their requests are not recorded as operations in the history, because each action records its own changes.
// Successive connections start at successive nodes.
func (e *Env) Operator() *faults.Operator {
	var calls atomic.Int64
	connect := func(ctx context.Context, as faults.Login) (faults.Conn, error) {
		return e.connectAdmin(ctx, as, int(calls.Add(1)))
	}
	return &faults.Operator{Recorder: e.Recorder, Connect: connect}
}

// connectAdmin opens the connection for one operator action. It tries the nodes in order, starting at index first,
// and does not reconnect. An error that a retry would not fix wraps faults.ErrRefused.
func (e *Env) connectAdmin(ctx context.Context, as faults.Login, first int) (faults.Conn, error) {
	scope := Scope{Account: as.Account, At: as.At}
	if as.System {
		scope.Account = SystemAccount
	}
	e = e.In(scope)
	key, login, err := e.login()
	// A credentials file replaces the nkey, so it does not matter if the account has no user.
	if as.Credentials != "" {
		key, login, err = e.Identity, keylessOptions("", as.Credentials), nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, err)
	}
	// The empty error handler keeps nats.go from printing asynchronous errors, such as permission violations.
	nc, err := unibus.Connect(ctx, unibus.Options{
		Servers: e.serverURLs(first), InOrder: true, Key: key, Authorities: Authorities(e.Cluster),
		Name: "operator",
		NATS: append(login, nats.NoReconnect(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})),
	})
	switch {
	case errors.Is(err, nats.ErrAuthorization) && as.Credentials != "":
		return nil, fmt.Errorf("%w: the server does not accept the credentials: %w", faults.ErrRefused, err)
	case errors.Is(err, nats.ErrMaxAccountConnectionsExceeded):
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, err)
	case err != nil:
		return nil, fmt.Errorf("connect: %w", err)
	}
	return adminConn{nc}, nil
}

// adminConn is the connection of one operator action.
type adminConn struct{ nc *nats.Conn }

// Request implements faults.Conn.
func (c adminConn) Request(ctx context.Context, subject string, body []byte) ([]byte, error) {
	m, err := c.nc.RequestWithContext(ctx, subject, body)
	// The server does not respond to a request that the user may not send. It reports the violation on the
	// connection.
	switch denied := permissionViolation(c.nc, subject); {
	case err != nil && denied != nil:
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, denied)
	case errors.Is(err, nats.ErrNoResponders) && strings.HasPrefix(subject, "$SYS."):
		return nil, fmt.Errorf("%w: %w; is the user in the system account?", faults.ErrRefused, err)
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, err)
	case err != nil:
		return nil, err
	}
	// membershipd's control API reports errors in headers. An error that changed nothing is a refusal, unless the node
	// was merely unavailable, in which case a retry may succeed.
	apiErr := &controlError{Code: m.Header.Get(micro.ErrorCodeHeader), Text: m.Header.Get(micro.ErrorHeader)}
	switch {
	case apiErr.Code == "":
		return m.Data, nil
	case apiErr.changedNothing() && apiErr.Code != "unavailable":
		return nil, fmt.Errorf("%w: the server says: %w", faults.ErrRefused, apiErr)
	}
	return nil, apiErr
}

// Download implements faults.Conn. It calls start with the subject to which the server should send a stream
// snapshot, and collects chunks until an empty message marks the end.
func (c adminConn) Download(ctx context.Context, start func(subject string) error) ([]byte, error) {
	sub, err := c.nc.SubscribeSync(c.nc.NewInbox())
	if err != nil {
		return nil, fmt.Errorf("subscribe for the snapshot: %w", err)
	}
	defer func() { _ = sub.Unsubscribe() }() // fails only on a closed connection
	if err := start(sub.Subject); err != nil {
		return nil, err
	}
	for snapshot := []byte{}; len(snapshot) <= maxSnapshot; {
		m, err := nextChunk(ctx, sub)
		if err != nil {
			return nil, fmt.Errorf("receive the snapshot: %w", err)
		}
		if len(m.Data) == 0 {
			return snapshot, nil
		}
		snapshot = append(snapshot, m.Data...)
	}
	return nil, fmt.Errorf("%w: the backup is larger than %d MiB", faults.ErrRefused, maxSnapshot>>20)
}

// nextChunk receives one chunk of a snapshot and acknowledges it, which the server's flow control requires.
func nextChunk(ctx context.Context, sub *nats.Subscription) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, chunkTimeout)
	defer cancel()
	m, err := sub.NextMsgWithContext(ctx)
	if err != nil {
		return nil, err
	}
	// A chunk has no status, and the empty message at the end of a complete snapshot has the status 204.
	if status := cmp.Or(m.Header.Get("Status"), "204"); status != "204" {
		return nil, fmt.Errorf("the server aborted the transfer: %s %s", status, m.Header.Get("Description"))
	}
	if m.Reply != "" {
		err = m.Respond(nil)
	}
	return m, err
}

// Close implements faults.Conn.
func (c adminConn) Close() { c.nc.Close() }
