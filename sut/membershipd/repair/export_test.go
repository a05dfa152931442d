package repair

import "github.com/unibus/unibus/sut/membershipd/internal/seam"

// RecordSyncedEnd does for one stream what RecordSyncedEnds does at each tick.
func RecordSyncedEnd(m seam.Machine) error {
	return (&endRecord{dir: seam.AppenderOf(m.Store()).Dir()}).update(m)
}

// ReleaseBlocks does what the end of the process does.
func (g *Guard) ReleaseBlocks() { g.held.ReleaseAll() }

// Gates returns the number of blocks that the server cannot read without a check.
func (g *Guard) Gates() int {
	if w := g.watch.Load(); w != nil {
		return w.gates.Len()
	}
	return 0
}

// ForgetChecks is what RecheckAcks does after its wait.
var ForgetChecks = forgetChecks
