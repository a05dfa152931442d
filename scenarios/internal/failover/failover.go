// Package failover has what the harness knows of membershipd's --failover-after: how long a leader may be
// silent before it is replaced.
package failover

import (
	"fmt"
	"time"
)

// Values of the setting.
const (
	Short   = 700 * time.Millisecond // the least; 0.4.0 to 0.6.0 have no setting, and behave like this
	Default = 3 * time.Second
	Longest = 5 * time.Second
)

// Check refuses a value that no daemon takes. 0 stands for none.
func Check(after time.Duration) error {
	if after != 0 && (after < Short || after > Longest) {
		return fmt.Errorf("a failover after %v is out of range: the daemon takes %v to %v", after, Short, Longest)
	}
	return nil
}
