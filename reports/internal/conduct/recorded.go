package conduct

import (
	"fmt"

	"github.com/unibus/unibus/reports/history"
)

// Recorded checks that the recording covers every fault and the grace period after the last. If it stopped earlier, the
// other checks have not seen how the application reacted, and faults that wait for a message had nothing to hit.
func (r *Run) Recorded() (rep Report) {
	rep.Examined = len(r.history.Traffic)
	rep.Summary = "The recording covers all faults, and the time to react to them."
	lastFaultEnd := r.end // without a fault, the part of the run that matters is unknown
	if len(r.faults) > 0 {
		lastFaultEnd = r.faults[len(r.faults)-1].To
	}
	if r.truncated && !r.hadGracePeriod(lastFaultEnd, r.end) {
		rep.WhyInconclusive = fmt.Sprintf("The recording reached its limit of %d entries at %s, before the application "+
			"had reacted to all faults. Reduce the application's message rate.", history.MaxTraffic, seconds(r.end))
	}
	return rep
}
