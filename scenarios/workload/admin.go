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

const (
	maxSnapshot = 512 << 20        // bytes; the harness keeps a backup in memory
	chunkWait   = 30 * time.Second // for the next part of a snapshot
)

// Operator returns the access to the cluster that operator actions have. Their requests are no
// operations of the history: the actions record what they change.
func (e *Env) Operator() *faults.Operator {
	var calls atomic.Int64
	connect := func(ctx context.Context, as faults.Login) (faults.Conn, error) {
		return e.connectAdmin(ctx, as, int(calls.Add(1)))
	}
	return &faults.Operator{Recorder: e.Recorder, Connect: connect}
}

func (e *Env) connectAdmin(ctx context.Context, as faults.Login, first int) (faults.Conn, error) {
	scope := Scope{Account: as.Account, At: as.At}
	if as.System {
		scope.Account = SystemAccount
	}
	e = e.In(scope)
	key, login, err := e.login()
	if as.Credentials != "" {
		key, login, err = e.Identity, withoutKey("", as.Credentials), nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, err)
	}
	nc, err := unibus.Connect(ctx, unibus.Options{
		Servers: e.servers(first), InOrder: true, Key: key, Authorities: Authorities(e.Cluster),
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
	switch denied := c.nc.LastError(); {
	case err != nil && errors.Is(denied, nats.ErrPermissionViolation):
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, denied)
	case errors.Is(err, nats.ErrNoResponders) && strings.HasPrefix(subject, "$SYS."):
		return nil, fmt.Errorf("%w: %w; is the user in the system account?", faults.ErrRefused, err)
	case errors.Is(err, nats.ErrMaxPayload):
		return nil, fmt.Errorf("%w: %w", faults.ErrRefused, err)
	case err != nil:
		return nil, err
	}
	failed := &controlError{Code: m.Header.Get(micro.ErrorCodeHeader), Text: m.Header.Get(micro.ErrorHeader)}
	switch {
	case failed.Code == "":
		return m.Data, nil
	case failed.certain() && failed.Code != "unavailable":
		return nil, fmt.Errorf("%w: the server says: %w", faults.ErrRefused, failed)
	}
	return nil, failed
}

// Download implements faults.Conn. An empty message ends the snapshot.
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

// nextChunk receives a part of a snapshot, and asks for more.
func nextChunk(ctx context.Context, sub *nats.Subscription) (*nats.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, chunkWait)
	defer cancel()
	m, err := sub.NextMsgWithContext(ctx)
	if err != nil {
		return nil, err
	}
	if status := cmp.Or(m.Header.Get("Status"), "204"); status != "204" {
		return nil, fmt.Errorf("the server ended it: %s %s", status, m.Header.Get("Description"))
	}
	if m.Reply != "" {
		err = m.Respond(nil)
	}
	return m, err
}

// Close implements faults.Conn.
func (c adminConn) Close() { c.nc.Close() }
