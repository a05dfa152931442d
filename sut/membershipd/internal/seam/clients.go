package seam

import (
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file controls client connections in ways that the server's public API does not offer. A
// server.ClientAuthentication, which the server passes to a custom authenticator, is really its private type client.
//
// An expression such as *clientSubs.of(c) is a private field of c (layout.go), and functions such as sendErr are the
// server's own (links.go). CheckLayout fails if the server lacks one of those fields.

// CloseWithError queues an -ERR with the given text after the client's pending output, and then closes the connection.
func CloseWithError(c server.ClientAuthentication, text string) {
	if client, err := clientOf(c); err == nil {
		sendErr(client, text)
		closeConnection(client, server.ProtocolViolation)
	}
}

// AdvertiseWebsocket makes a server advertise to the cluster a websocket port that it does not listen on itself. Call
// it before the server starts. The returned function lists the cluster's websocket addresses.
func AdvertiseWebsocket(srv *server.Server, o *server.WebsocketOpts) (all func() []string, err error) {
	if err := CheckLayout(); err != nil {
		return nil, err
	}
	*serverWebsockets.of(srv), err = getConnectURLs(srv, o.Advertise, o.Host, o.Port)
	return func() []string {
		serverLock.of(srv).RLock()
		defer serverLock.of(srv).RUnlock()
		return slices.Clone(serverInfo.of(srv).WSConnectURLs)
	}, err
}

// SetListener makes a server that has not started yet accept its clients from l.
//
// On shutdown, the server waits for its accept loop to end. If that loop never ran, call ended in its place. ended
// blocks until the server has received the signal.
func SetListener(srv *server.Server, l net.Listener) (ended func(), err error) {
	if err := CheckLayout(); err != nil {
		return nil, err
	}
	*serverListener.of(srv) = l
	done := *serverLoopDone.of(srv)
	return func() { done <- true }, nil
}

// clientOf returns the server's client behind c. It fails if c is another implementation of the interface.
func clientOf(c server.ClientAuthentication) (*client, error) {
	if t := reflect.TypeOf(c); t.Kind() != reflect.Pointer || t.Elem() != clientType {
		return nil, fmt.Errorf("%w: a client is a %T", ErrServerMismatch, c)
	}
	return pointerIn[client](c), CheckLayout()
}

// SetPermissions atomically replaces the permissions of a connected client. It removes the subscriptions that are no
// longer allowed, and notifies the client.
//
// Calling RegisterUser on the client would not do: for a moment its wildcard subscriptions would deliver denied
// messages, and it could not reply to requests that it has already received. So we call RegisterUser on a blank client,
// and copy the resulting permissions.
func SetPermissions(c server.ClientAuthentication, p *server.Permissions) error {
	live, err := clientOf(c)
	if err != nil {
		return err
	}
	blank := reflect.New(clientType).Interface().(server.ClientAuthentication)
	prepared := pointerIn[client](blank)
	clientLock.of(live).Lock()
	*clientServer.of(prepared) = *clientServer.of(live)
	blank.RegisterUser(&server.User{Permissions: p})
	copyPermissions(live, prepared)
	// Keep the reply subjects that the client may still publish to, unless the response permission was added or
	// removed.
	replies := clientReplies.of(live)
	hadResponses, hasResponses := *replies != nil, p.Response != nil
	if hadResponses != hasResponses {
		*replies = *clientReplies.of(prepared)
	}
	clientLock.of(live).Unlock()
	processSubsOnConfigReload(live, nil)
	return nil
}

// LimitClient sets a client's maximum number of subscriptions, maximum payload and maximum pending output, the last two
// in bytes. nats-server itself has per-user limits only for users defined by a JWT.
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

// ClientLoad describes the server memory that a client occupies.
type ClientLoad struct {
	Pending, MaxPending int64 // bytes
	Subscriptions       int
	Closed              bool // the client's buffers have been freed
}

// WatchClient returns a function that reports a client's current load. The server's monitoring API would miss a client
// that the server is closing, although that client's buffers remain until the write deadline.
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
