package explore

import "strings"

// A stored finding is recognised by its cause, which is derived from the text of a checker's result. Whenever such a
// text is reworded, the old wording needs an entry here, or findings of earlier releases would no longer replay.

// rewordedCauses replaces phrases of release 0.7.0 and earlier with today's.
var rewordedCauses = strings.NewReplacer(
	"expected the same as an earlier acked one", "had the same expectation as an earlier acked publish",
	"gaps are among the sequences", "gaps were found in the sequences",
	"have another subject than it must give them", "do not have the subject that its configuration requires",
	"are in another order than their origin", "are in a different order than in their origin",
	"have another sequence than their origin", "have a different sequence than in their origin",
	"have another subject than their origin", "have a different subject than in their origin",
	"were more than its max_deliver", "exceeded its max_deliver",
	"came again before their time", "were redelivered too early",
	"had an answer that no order of the calls explains", "had calls that are not linearizable",
	"figures are above their limits", "measurements are above their limits",
	"faults were in force before", "faults were active before",
	"faults were not in force", "faults did not take effect",
	"faults were not gone after healing", "faults were still active after healing",
	"clients were without success", "clients had no successful operation",
	"hold another value than was acked", "hold a value other than the acked value",
	"without any order that a register could have produced", "that are not linearizable",
	"measured figures are out of their bounds", "measurements are outside their limits",
	"while no fault was in force", "while no fault was active",
	"fired before their time", "fired too early",
	"stopped receiving for good", "stopped receiving updates permanently",
	"although no worker's ack can have been taken", "although the server cannot have accepted a worker's ack",
)

// currentCause returns the cause of a stored finding in today's wording.
func currentCause(f Finding) string {
	// Earlier releases used the checker's heading as the cause of an application's failure. The claim and the failure
	// code identify such a failure by themselves, and an empty cause matches any.
	if isAppClaim(f.Claim) && !strings.HasPrefix(f.Cause, appCausePrefix) {
		return ""
	}
	return rewordedCauses.Replace(f.Cause)
}
