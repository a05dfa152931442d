package seam

import (
	"errors"
	"reflect"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// quietDebug has the server call its logger's Debugf. Raft groups prepare their lines only above 0.
const quietDebug = -1

// Debug is the server's setting for debug lines.
type Debug struct{ level *int32 }

// DebugOf takes a server that need not run.
func DebugOf(srv *server.Server) (Debug, error) {
	var errs []error
	fields := structure{reflect.TypeFor[server.Server](), &errs}
	logging, debug := fields.container("logging", reflect.Struct), find[int32](fields.follow("logging"), "debug")
	if err := errors.Join(errs...); err != nil {
		return Debug{new(int32)}, err
	}
	return Debug{debug.of(unsafe.Add(unsafe.Pointer(srv), logging.field.Offset))}, nil
}

// Overhear has the server pass its debug lines to the logger, until it gets another logger.
func (d Debug) Overhear() { atomic.CompareAndSwapInt32(d.level, 0, quietDebug) }

// Logged reports whether debug lines belong in the log.
func (d Debug) Logged() bool { return atomic.LoadInt32(d.level) > 0 }
