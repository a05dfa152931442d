package replay

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// Clean is one tick of the clean-up, for a replica that the keeper follows.
func (k *Tracker) Clean(ctx context.Context, m seam.Machine) error { return k.clean(ctx, m, k.find(m)) }

// BeforePeriodicSync does what precedes each periodic sync of a replica that the keeper follows.
func (k *Tracker) BeforePeriodicSync(m seam.Machine) error {
	return k.find(m).recorder.beforePeriodicSync()
}
