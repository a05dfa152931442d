package control

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// Limits of the client's connection.
const (
	dialTimeout = 2 * time.Second // a person waits for it, perhaps for a distant node
	clientName  = "membershipd-cli"
	callTimeout = 10 * time.Second // for one call; a node answers in less than half of that
)

// Client calls the control API of a cluster. It is safe for concurrent use.
type Client struct {
	nc      *nats.Conn
	options client.Options // of Dial

	mu      sync.Mutex
	waiting map[*waiter]struct{}
}

// waiter is a request without an answer yet.
type waiter struct {
	subject string
	cancel  context.CancelCauseFunc
}

// reads are the calls that change nothing.
var reads = map[string]bool{
	SubjectSettingsGet: true, SubjectSettingsList: true, SubjectStatus: true, SubjectAudit: true, SubjectUsersList: true,
	SubjectUsersShow: true,
	SubjectRolesList: true, SubjectRolesShow: true, SubjectRoomsList: true, SubjectRoomsShow: true,
}

// errRefused means that the server refused to forward the request, so no answer will come.
var errRefused = errors.New("the server refused the request")

// Dial connects to the first server that answers, as the user with that key. If that node answers a call
// with [Unavailable], the client tries the other servers of o.
func Dial(ctx context.Context, o client.Options) (*Client, error) {
	c := &Client{options: o, waiting: map[*waiter]struct{}{}}
	if o.Name == "" {
		o.Name = clientName
	}
	if o.InboxPrefix == "" && o.Key != nil { // users may only read the inbox that their name or key names
		if public, err := o.Key.PublicKey(); err == nil {
			o.InboxPrefix = client.InboxPrefix(public)
		}
	}
	o.NATS = append(o.NATS[:len(o.NATS):len(o.NATS)], nats.Timeout(dialTimeout), nats.ErrorHandler(c.asyncError))
	conn, err := client.Connect(ctx, o)
	if err != nil {
		return nil, err
	}
	c.nc = conn
	return c, nil
}

// New returns a client on a connection that the caller has made, and closes.
func New(nc *nats.Conn) *Client { return &Client{nc: nc, waiting: map[*waiter]struct{}{}} }

// asyncError finds the request that the server refused. The server reports that only as an
// asynchronous error with the subject.
func (c *Client) asyncError(_ *nats.Conn, _ *nats.Subscription, err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.waiting {
		if strings.Contains(err.Error(), strconv.Quote(w.subject)) {
			w.cancel(errRefused)
		}
	}
}

// wait registers a request. Call done when it is over.
func (c *Client) wait(ctx context.Context, subject string) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &waiter{subject: subject, cancel: cancel}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting[w] = struct{}{}
	return ctx, func() {
		cancel(nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.waiting, w)
	}
}

// Close closes the connection.
func (c *Client) Close() { c.nc.Close() }

// Conn returns the connection, for what is not part of the control API.
func (c *Client) Conn() *nats.Conn { return c.nc }

// Request sends a request that is not part of the control API. It returns an *Error if the user may
// not send it.
func (c *Client) Request(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	return c.RequestMsg(ctx, &nats.Msg{Subject: subject, Data: body})
}

// RequestMsg is like [Client.Request], for a request that has headers.
func (c *Client) RequestMsg(ctx context.Context, request *nats.Msg) (*nats.Msg, error) {
	msg, err := c.askMsg(ctx, request)
	if errors.Is(err, errRefused) {
		err = Errorf(Denied, "this key may not publish to %s", request.Subject)
	}
	return msg, err
}

// Put writes a setting; expect may be nil.
func (c *Client) Put(ctx context.Context, name, value string, expect *uint64) (uint64, error) {
	var resp PutResponse
	err := c.call(ctx, SubjectSettingsPut, PutRequest{Name: name, Value: value, Expect: expect}, &resp)
	return resp.Revision, err
}

// Get reads a setting.
func (c *Client) Get(ctx context.Context, name string) (Setting, error) {
	var s Setting
	err := c.call(ctx, SubjectSettingsGet, GetRequest{Name: name}, &s)
	return s, err
}

// List reads all settings.
func (c *Client) List(ctx context.Context) ([]Setting, error) {
	return pages(func(after string) ([]Setting, string, error) {
		var resp ListResponse
		err := c.call(ctx, SubjectSettingsList, PageRequest{After: after}, &resp)
		return resp.Settings, resp.Next, err
	})
}

// Scale sets the number of replicas of the control plane's buckets.
func (c *Client) Scale(ctx context.Context, replicas int) (int, error) {
	var resp ScaleRequest
	err := c.call(ctx, SubjectScale, ScaleRequest{Replicas: replicas}, &resp)
	return resp.Replicas, err
}

// Resolve has the nodes make all replicas of a stream equal to one. It returns before they are.
func (c *Client) Resolve(ctx context.Context, req ResolveRequest) error {
	return c.call(ctx, SubjectResolve, req, &ResolveRequest{})
}

// RemoveNode does the next step of taking a node out of the cluster.
func (c *Client) RemoveNode(ctx context.Context, req NodeRequest) (NodeRemoveResponse, error) {
	var resp NodeRemoveResponse
	err := c.call(ctx, SubjectNodesRemove, req, &resp)
	return resp, err
}

// Status returns the cluster as the connected node sees it.
func (c *Client) Status(ctx context.Context) (health.Status, error) {
	var s health.Status
	err := c.call(ctx, SubjectStatus, struct{}{}, &s)
	return s, err
}

// StatusOf returns the cluster as that node sees it.
func (c *Client) StatusOf(ctx context.Context, node string) (health.Status, error) {
	var s health.Status
	msg, err := c.ask(ctx, At(SubjectStatus, node), []byte("{}"))
	if err != nil {
		return s, Errorf(Unavailable, "no answer from node %s: %v", node, err)
	}
	return s, decode(msg, &s)
}

// call asks one server after the other, for as long as nothing was done. Every error is an *Error.
func (c *Client) call(ctx context.Context, subject string, req, resp any) error {
	body, err := json.Marshal(req)
	if err != nil {
		return Errorf(Invalid, "encode the request: %v", err)
	}
	return c.tryServers(ctx, func(at *Client) error { return at.callConnected(ctx, subject, body, resp) })
}

// callConnected asks the connected node by its own subject. The shared subject could reach a node
// that hangs, until the others notice. If the connected node does not answer there, because it is
// stopping or older, it asks any node. It never sends a request again that a node received.
func (c *Client) callConnected(ctx context.Context, subject string, body []byte, resp any) (err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var msg *nats.Msg
	node := c.nc.ConnectedServerName()
	for _, at := range []string{At(subject, node), subject} {
		if msg, err = c.ask(ctx, at, body); !errors.Is(err, errRefused) && !errors.Is(err, nats.ErrNoResponders) {
			break
		}
	}
	switch {
	case errors.Is(err, errRefused):
		return Errorf(Denied, "this key may not call %s", subject)
	case errors.Is(err, nats.ErrNoResponders):
		return Errorf(Unavailable, "no node answers the control API")
	case err != nil && reads[subject]:
		return Errorf(Unavailable, "no answer from node %s: %v", node, err)
	case err != nil:
		return Errorf(Unknown, "no answer from node %s: %v", node, err)
	}
	return decode(msg, resp)
}

func decode(msg *nats.Msg, resp any) error {
	if code := msg.Header.Get(micro.ErrorCodeHeader); code != "" {
		return &Error{Code: Code(code), Message: msg.Header.Get(micro.ErrorHeader)}
	}
	if err := json.Unmarshal(msg.Data, resp); err != nil {
		return Errorf(Unknown, "decode the answer: %v", err)
	}
	return nil
}

// ask sends one request. It returns errRefused if the server did not forward it.
func (c *Client) ask(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	return c.askMsg(ctx, &nats.Msg{Subject: subject, Data: body})
}

func (c *Client) askMsg(ctx context.Context, request *nats.Msg) (*nats.Msg, error) {
	ctx, done := c.wait(ctx, request.Subject)
	defer done()
	msg, err := c.nc.RequestMsgWithContext(ctx, request)
	if err != nil && errors.Is(context.Cause(ctx), errRefused) {
		return nil, errRefused
	}
	return msg, err
}
