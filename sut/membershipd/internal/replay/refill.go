package replay

import (
	"os"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// ResetSourcePositions must be called for a replica that is about to be refilled from its peers. It discards the saved
// source positions. These never decrease, so positions from the discarded contents would make the stream skip
// source messages.
func (k *Tracker) ResetSourcePositions(m seam.Machine) {
	replica := k.find(m)
	if replica == nil || replica.recorder == nil || replica.recorder.sources == nil {
		return
	}
	p := replica.recorder.sources
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saved = nil
	p.coveredSeq = 0
	p.warn(os.RemoveAll(p.path()))
}
