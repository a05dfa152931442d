package users

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// client is a connection whose rights can be set.
type client struct {
	server  server.ClientAuthentication
	through *firewall.Conn // nil for a client in this process, and for a leaf node
	leaf    bool           // the server of another site: its rights never change
	until   time.Time      // when its token expires; zero for a key
	binding access.Binding // the account of its token
	streams firewall.Streams
}

// login gives the rights to a client that is logging in.
func (c client) login(publicKey string, account *server.Account, g grant) error {
	c.permit(g.rules)
	c.server.RegisterUser(&server.User{Username: publicKey, Account: account, Permissions: g.permissions,
		ConnectionDeadline: c.until})
	if c.leaf || g.limits == (access.Limits{}) {
		return nil
	}
	return setLimits(c.server, g.limits)
}

// change replaces the rights of a client that has logged in. It ends subscriptions that the client
// may not have any more, and tells the client so.
func (c client) change(g grant) error {
	c.permit(g.rules)
	return errors.Join(setPermissions(c.server, g.permissions), setLimits(c.server, g.limits))
}

func (c client) permit(r firewall.Rules) {
	if c.through != nil {
		r.Everything = r.Everything || mutant.Planted == mutant.RepliesUnchecked
		r.Streams = c.streams
		c.through.Permit(r)
	}
}

// fields returns the fields of nats-server's own type of clients, and the lock that guards them.
func fields(c server.ClientAuthentication) (reflect.Value, *sync.RWMutex, error) {
	v := reflect.ValueOf(c)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return v, nil, fmt.Errorf("%w: a client is a %T", seam.ErrServer, c)
	}
	mu, err := seam.Field[sync.RWMutex](v.Elem(), "mu")
	return v.Elem(), mu, err
}

// setPermissions changes a client's permissions between two of its messages. RegisterUser cannot
// do that: for a moment, wildcard subscriptions would deliver denied messages, and the client could
// not answer the requests that it has got. So RegisterUser prepares the permissions for a client
// that does not exist.
func setPermissions(c server.ClientAuthentication, p *server.Permissions) error {
	live, mu, err := fields(c)
	if err != nil {
		return err
	}
	next := reflect.New(live.Type())
	mu.Lock()
	err = seam.Copy(next.Elem(), live, "srv")
	if err == nil {
		next.Interface().(server.ClientAuthentication).RegisterUser(&server.User{Permissions: p})
		err = seam.Copy(live, next.Elem(), "perms", "darray")
	}
	// what the client may still answer stays, unless it may not answer at all
	if r := live.FieldByName("replies"); err == nil && (!r.IsValid() || r.IsNil() != (p.Response == nil)) {
		err = seam.Copy(live, next.Elem(), "replies")
	}
	mu.Unlock()
	if err == nil {
		seam.CheckSubscriptions(c)
	}
	return err
}

// setLimits limits a client. nats-server can do this only for users whose rights are in a JWT. For
// others it has fields without a setter.
func setLimits(c server.ClientAuthentication, l access.Limits) error {
	v, mu, err := fields(c)
	if err != nil {
		return err
	}
	subscriptions, err1 := seam.Field[int32](v, "msubs")
	payload, err2 := seam.Field[int32](v, "mpay")
	out := v.FieldByName("out")
	if !out.IsValid() || out.Kind() != reflect.Struct {
		return fmt.Errorf("%w: a client has no queue of what it must read", seam.ErrServer)
	}
	pending, err3 := seam.Field[int64](out, "mp")
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	mu.Lock()
	defer mu.Unlock()
	*subscriptions = int32(l.Subscriptions)
	atomic.StoreInt32(payload, int32(l.Payload))
	*pending = l.Pending
	return nil
}
