package seam

import (
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// Dismiss puts an -ERR behind all that a client is still to get, and then closes its connection.
func Dismiss(c server.ClientAuthentication, text string) {
	if client, err := clientOf(c); err == nil {
		sendErr(client, text)
		closeConnection(client, server.ProtocolViolation)
	}
}

// AdvertiseWebsocket makes a server tell the others of a websocket port that is not its own. Call it
// before the server starts. all returns the websocket addresses of the cluster.
func AdvertiseWebsocket(srv *server.Server, o *server.WebsocketOpts) (all func() []string, err error) {
	if err := Resolved(); err != nil {
		return nil, err
	}
	*serverWebsockets.of(srv), err = getConnectURLs(srv, o.Advertise, o.Host, o.Port)
	return func() []string {
		serverLock.of(srv).RLock()
		defer serverLock.of(srv).RUnlock()
		return slices.Clone(serverInfo.of(srv).WSConnectURLs)
	}, err
}

// SetListener makes a server that has not started accept its clients from l. At its shutdown the server waits for
// the end of its accept loop. Call ended if that loop never ran; it blocks until the server has heard it.
func SetListener(srv *server.Server, l net.Listener) (ended func(), err error) {
	if err := Resolved(); err != nil {
		return nil, err
	}
	*serverListener.of(srv) = l
	done := *serverLoopEnded.of(srv)
	return func() { done <- true }, nil
}

// clientOf fails for another implementation than the server's.
func clientOf(c server.ClientAuthentication) (*client, error) {
	if t := reflect.TypeOf(c); t.Kind() != reflect.Pointer || t.Elem() != clientType {
		return nil, fmt.Errorf("%w: a client is a %T", ErrServer, c)
	}
	return pointerIn[client](c), Resolved()
}

// SetPermissions changes a client's permissions between two of its messages. It ends the subscriptions that they do
// not allow, and tells the client.
//
// RegisterUser cannot do that: for a moment, wildcard subscriptions would deliver denied messages, and the client
// could not answer the requests that it has got. So RegisterUser prepares them for a client that does not exist.
func SetPermissions(c server.ClientAuthentication, p *server.Permissions) error {
	live, err := clientOf(c)
	if err != nil {
		return err
	}
	blank := reflect.New(clientType).Interface().(server.ClientAuthentication)
	next := pointerIn[client](blank)
	clientLock.of(live).Lock()
	*clientServer.of(next) = *clientServer.of(live)
	blank.RegisterUser(&server.User{Permissions: p})
	copyPermissions(live, next)
	// What the client may still answer stays, unless it may not answer at all.
	if replies := clientReplies.of(live); (*replies == nil) != (p.Response == nil) {
		*replies = *clientReplies.of(next)
	}
	clientLock.of(live).Unlock()
	processSubsOnConfigReload(live, nil)
	return nil
}

// LimitClient sets what nats-server can set only for users whose rights are in a JWT. payload and pending are bytes.
func LimitClient(c server.ClientAuthentication, subscriptions, payload int32, pending int64) error {
	live, err := clientOf(c)
	if err != nil {
		return err
	}
	clientLock.of(live).Lock()
	defer clientLock.of(live).Unlock()
	*clientMaxSubs.of(live), *clientMaxPending.of(live) = subscriptions, pending
	atomic.StoreInt32(clientMaxPayload.of(live), payload)
	return nil
}

// ClientLoad is what a client holds of the server's memory.
type ClientLoad struct {
	Pending, MaxPending int64 // bytes
	Subscriptions       int
	Closed              bool // it holds nothing any more
}

// WatchClient returns a function that reads a client's load. The server's monitoring would miss a client that
// it has given up, whose buffers stay until the write deadline.
func WatchClient(c server.ClientAuthentication) (func() ClientLoad, error) {
	live, err := clientOf(c)
	if err != nil {
		return nil, err
	}
	return func() ClientLoad {
		clientLock.of(live).Lock()
		defer clientLock.of(live).Unlock()
		if *clientSocket.of(live) == nil {
			return ClientLoad{Closed: true}
		}
		return ClientLoad{Pending: *clientPending.of(live), MaxPending: *clientMaxPending.of(live),
			Subscriptions: len(*clientSubs.of(live))}
	}, nil
}
