package membershipd

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// ErrConfig is wrapped by errors that the operator can fix by changing the configuration.
var ErrConfig = errors.New("configuration")

// ErrDiskLost stops a daemon whose disk hangs or has failed a sync. After a failed sync, the kernel may have silently
// dropped writes, so the next start rewrites the most recently changed files once the disk works again.
var ErrDiskLost = diskprobe.ErrLost

// ErrJetStreamLost stops a daemon whose embedded server disabled JetStream, for example on a full
// disk.
var ErrJetStreamLost = errors.New("JetStream was disabled by the embedded server")

// ErrDiskFull stops a daemon whose disk filled up before it could stop its server in an orderly way. The next start
// waits for free space.
var ErrDiskFull = space.ErrStepsOut

// errScrubRestart is the repair.ErrDamaged with which a node stops after the scrub has found damage. The server is not
// blocked on that damage, so there is time for a lame duck period.
var errScrubRestart = fmt.Errorf("scrub: %w", repair.ErrDamaged)

// errInterrupted aborts the start of a node that was told to stop. Run does not return it.
var errInterrupted = errors.New("the start was interrupted")

// errUnlessCompleted converts the results of a wait that returns (false, nil) when its context ends. It returns nil if
// the wait completed, and otherwise err or errInterrupted.
func errUnlessCompleted(done bool, err error) error {
	if done {
		return nil
	}
	return cmp.Or(err, errInterrupted)
}
