package membershipd

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// ErrConfig is wrapped by errors that a change of the settings fixes.
var ErrConfig = errors.New("configuration")

// ErrDiskLost stops a daemon whose disk failed to sync, or hangs. After a failed sync the kernel
// may have dropped writes without a report. The next start writes the latest files again, once the
// disk works.
var ErrDiskLost = diskprobe.ErrLost

// ErrJetStreamLost stops a daemon whose embedded server disabled JetStream, for example on a full
// disk.
var ErrJetStreamLost = errors.New("JetStream was disabled by the embedded server")

// ErrDiskFull stops a daemon whose disk filled up before it could step out in order. The next start
// waits for room.
var ErrDiskFull = space.ErrStepsOut

// errTurn is repair.ErrDamaged where there is time for a lame duck.
var errTurn = fmt.Errorf("scrub: %w", repair.ErrDamaged)

// errInterrupted ends the start of a node that was told to stop. Run does not return it.
var errInterrupted = errors.New("the start was interrupted")

// waited takes the result of a wait that gives up without an error when its context ends.
func waited(done bool, err error) error {
	if done {
		return nil
	}
	return cmp.Or(err, errInterrupted)
}
