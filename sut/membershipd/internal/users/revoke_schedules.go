package users

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// MayRepeat reports whether the repeating schedule with these headers may publish now, which depends on its owner's
// present permissions. The stream asks each time, so a revocation need not find or delete the user's schedules, and a
// schedule continues when the permission is back.
func (p *Cache) MayRepeat(header []byte) bool {
	owner := seam.Header(header, firewall.ScheduleOwnerHeader)
	if owner == "" || !p.enforce {
		return true
	}
	return p.index.MaySchedule(owner, seam.Header(header, server.JSScheduleTarget),
		seam.Header(header, server.JSScheduleSource))
}
