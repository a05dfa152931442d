package seam

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Dismiss puts an -ERR behind all that a client is still to get, and then closes its connection.
func Dismiss(c server.ClientAuthentication, text string) {
	client := reflect.ValueOf(c).UnsafePointer()
	sendErr(client, text)
	closeConnection(client, server.ProtocolViolation)
}

//go:linkname sendErr github.com/nats-io/nats-server/v2/server.(*client).sendErr
func sendErr(client unsafe.Pointer, text string)

//go:linkname closeConnection github.com/nats-io/nats-server/v2/server.(*client).closeConnection
func closeConnection(client unsafe.Pointer, reason server.ClosedState)

// AdvertiseWebsocket makes a server tell the others of a websocket port that is not its own. Call it
// before the server starts. all returns the websocket addresses of the cluster.
func AdvertiseWebsocket(srv *server.Server, o *server.WebsocketOpts) (all func() []string, err error) {
	fields := reflect.ValueOf(srv).Elem()
	websocket := fields.FieldByName("websocket")
	if websocket.Kind() != reflect.Struct {
		return nil, fmt.Errorf("%w: %s has no state of websockets", ErrServer, server.VERSION)
	}
	own, err1 := Field[[]string](websocket, "connectURLs")
	info, err2 := Field[server.Info](fields, "info")
	mu, err3 := Field[sync.RWMutex](fields, "mu")
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	*own, err = getConnectURLs(srv, o.Advertise, o.Host, o.Port)
	return func() []string {
		mu.RLock()
		defer mu.RUnlock()
		return slices.Clone(info.WSConnectURLs)
	}, err
}

//go:linkname getConnectURLs github.com/nats-io/nats-server/v2/server.(*Server).getConnectURLs
func getConnectURLs(srv *server.Server, advertise, host string, port int) ([]string, error)
