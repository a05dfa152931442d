// Package failover describes membershipd's --failover-after flag, which sets how long a leader may be silent before it
// is replaced. It also chooses a value at which two builds can be compared fairly.
package failover

import (
	"fmt"
	"io"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Values of --failover-after.
const (
	ShortTimeout   = 700 * time.Millisecond // the minimum; releases 0.4.0 to 0.6.0 lack the flag and behave like this
	DefaultTimeout = 3 * time.Second
	MaxTimeout     = 5 * time.Second
)

// ExtraDelay is how much longer it takes to replace a silent leader with [DefaultTimeout] than with [ShortTimeout].
const ExtraDelay = DefaultTimeout - ShortTimeout

// Check returns an error if the daemon would reject the value. Zero means that the flag is not set, and is valid.
func Check(after time.Duration) error {
	if after != 0 && (after < ShortTimeout || after > MaxTimeout) {
		return fmt.Errorf("a failover after %v is out of range: the daemon takes %v to %v", after, ShortTimeout, MaxTimeout)
	}
	return nil
}

// CommonTimeout returns the --failover-after value to use when builds are compared. It is [ShortTimeout] if one of them
// is a daemon that predates the flag, because the others would otherwise seem slower to fail over. If not, it is 0, and
// each build uses its default.
func CommonTimeout(builds ...cluster.Build) time.Duration {
	for _, b := range builds {
		// Plain nats-server lacks the flag too, but it does not detect silent leaders, so no value would match it.
		if b.Kind.Server().Promises(cluster.DetectsSilence) && !b.TakesFailoverAfter {
			return ShortTimeout
		}
	}
	return 0
}

// LogOverrides writes a note to log for each build whose default is overridden by [CommonTimeout]. log may be nil.
func LogOverrides(log io.Writer, builds ...cluster.Build) {
	after := CommonTimeout(builds...)
	for _, b := range builds {
		if log != nil && after != 0 && b.TakesFailoverAfter {
			_, _ = fmt.Fprintf(log, "note: %s runs with --failover-after %v, because the other build has no such flag\n",
				b, after) // bundles and findings record it too
		}
	}
}
