package seam

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/nats-io/nats-server/v2/server"
)

// OldServer is true in the build for tests of upgrades. Only that one may run without some guards.
const OldServer = server.VERSION == "2.15.0"

// Check finds the internals that only some kinds of consumers and edits need. A node that lacks them then
// fails at its start, and not at a client's request.
func Check() error {
	_, standIn := findStandInLayout()
	_, acks := findAcksLayout()
	var drained error
	if !OldServer && !reflect.TypeFor[server.RaftNode]().Implements(reflect.TypeFor[drainer]()) {
		drained = fmt.Errorf("%w: %s has no LogDrained", ErrServer, server.VERSION)
	}
	return errors.Join(standIn, acks, drained)
}
