// Package failover has what the harness knows of membershipd's --failover-after: how long a leader may be
// silent before it is replaced.
package failover

import (
	"fmt"
	"io"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Values of the setting.
const (
	Short   = 700 * time.Millisecond // the least; 0.4.0 to 0.6.0 have no setting, and behave like this
	Default = 3 * time.Second
	Longest = 5 * time.Second
)

// Delay is how much later a silent leader is replaced by default than with [Short].
const Delay = Default - Short

// Check refuses a value that no daemon takes. 0 stands for none.
func Check(after time.Duration) error {
	if after != 0 && (after < Short || after > Longest) {
		return fmt.Errorf("a failover after %v is out of range: the daemon takes %v to %v", after, Short, Longest)
	}
	return nil
}

// Common returns the setting with which builds are compared: [Short] if one is a daemon without the flag. Otherwise
// it is 0, and each has its default.
func Common(builds ...cluster.Build) time.Duration {
	for _, b := range builds {
		if b.Kind.Server().Promises(cluster.DetectsSilence) && !b.TakesFailoverAfter {
			return Short
		}
	}
	return 0
}

// Explain writes a note for each build whose default [Common] replaces. log may be nil.
func Explain(log io.Writer, builds ...cluster.Build) {
	after := Common(builds...)
	for _, b := range builds {
		if log != nil && after != 0 && b.TakesFailoverAfter {
			_, _ = fmt.Fprintf(log, "note: %s runs with --failover-after %v, because the other build has no such flag\n",
				b, after) // bundles and findings record it too
		}
	}
}
