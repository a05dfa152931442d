package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// maxCallDuration is the longest time that a node spends on a call.
const maxCallDuration = 2 * time.Second

// tryServers runs call, and if the result is [Unavailable], retries it once on each of the other configured servers. A
// node that is starting or partitioned still accepts connections, while the other nodes may be able to answer.
// Retrying is safe, because Unavailable means that nothing was done.
//
// Each retry uses a new connection. The first node may have no route to the other server, and the client's main
// connection may be in use by other calls.
func (c *Client) tryServers(ctx context.Context, call func(*Client) error) error {
	first := c.nc.ConnectedServerId()
	refusal := call(c)
	if !isUnavailable(refusal) || len(c.options.Servers) < 2 {
		return refusal
	}
	for _, server := range c.options.Servers {
		if !hasTimeForCall(ctx) {
			break
		}
		other, err := c.dialServer(ctx, server)
		if err != nil {
			continue
		}
		err = refusal // if this server is skipped
		if other.nc.ConnectedServerId() != first && hasTimeForCall(ctx) {
			err = call(other)
		}
		other.Close()
		if !isUnavailable(err) {
			return err
		}
	}
	return refusal
}

// dialServer opens a temporary connection to one server. The caller's connect and close handlers are not invoked for
// it.
func (c *Client) dialServer(ctx context.Context, server string) (*Client, error) {
	o := c.options
	o.Servers, o.Background = []string{server}, false
	o.NATS = append(slices.Clip(o.NATS), nats.ConnectHandler(nil), nats.NoCallbacksAfterClientClose())
	return Dial(ctx, o)
}

func isUnavailable(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == Unavailable
}

// hasTimeForCall reports whether ctx leaves enough time for another call. A call that is cut short would turn the
// definite result [Unavailable] into [Unknown].
func hasTimeForCall(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return !limited || time.Until(deadline) > maxCallDuration
}
