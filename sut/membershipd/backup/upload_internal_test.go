package backup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAnUploadWaitsForItsConfirmationWhileTheReplicasCopy(t *testing.T) {
	const copying = 10 * time.Minute
	for name, errAfterwards := range map[string]error{"the copy stalls": nil, "the leader fails": errNoLeader} {
		synctest.Test(t, func(t *testing.T) {
			copiedAt := time.Now().Add(copying)
			awaitStall(t.Context(), func() (uint64, error) {
				if left := time.Until(copiedAt); left >= 0 {
					return 1 + uint64(left), nil
				}
				return 1, errAfterwards
			})
			if waited := time.Since(copiedAt); waited != responseTimeout {
				t.Errorf("%s: the wait ends %v after the last progress, want %v", name, waited, responseTimeout)
			}
		})
	}
}
