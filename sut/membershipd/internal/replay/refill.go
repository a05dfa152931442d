package replay

import (
	"os"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// Emptied takes a replica that is about to be refilled. The recorded positions of its sources only rise, so those of
// a history that it gives up would make it skip messages.
func (k *Keeper) Emptied(m seam.Machine) {
	f := k.find(m)
	if f == nil || f.files == nil || f.files.sources == nil {
		return
	}
	p := f.files.sources
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saved, p.covers = nil, 0
	p.warn(os.RemoveAll(p.path()))
}
