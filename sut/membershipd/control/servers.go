package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
)

// answerTime is how long a node works on a call at most.
const answerTime = 2 * time.Second

// tryServers repeats a call that is unavailable at each other server, once. A node that starts or is cut off takes
// connections while the others serve.
//
// Each gets a connection of its own: the first node may have no route to it, and other calls may be under way.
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
		other, err := c.dialOnly(ctx, server)
		if err != nil {
			continue
		}
		err = refusal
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

// dialOnly makes a connection whose start and end the caller's handlers do not see.
func (c *Client) dialOnly(ctx context.Context, server string) (*Client, error) {
	o := c.options
	o.Servers, o.Background = []string{server}, false
	o.NATS = append(slices.Clip(o.NATS), nats.ConnectHandler(nil), nats.NoCallbacksAfterClientClose())
	return Dial(ctx, o)
}

func isUnavailable(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == Unavailable
}

// hasTimeForCall is false if a deadline could turn "nothing was done" into [Unknown].
func hasTimeForCall(ctx context.Context) bool {
	deadline, limited := ctx.Deadline()
	return !limited || time.Until(deadline) > answerTime
}
