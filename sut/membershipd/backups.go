package membershipd

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const (
	backupInterval = 10 * time.Second // between two looks for a new backup
	backupRetry    = 2 * time.Second  // while the settings cannot be read; also the limit of one look
)

// backupTime keeps the time of the last backup for the metrics, so that a scrape never waits for
// the settings.
type backupTime struct{ atomic.Pointer[time.Time] }

func (b *backupTime) follow(ctx context.Context, js streams.Client) {
	for wait := time.Duration(0); await.Sleep(ctx, wait); {
		wait = backupRetry
		if at, err := lastBackup(ctx, js); err == nil {
			b.Store(&at)
			wait = backupInterval
		}
	}
}

// lastBackup returns when a backup was last recorded. Without one, it returns when the cluster first
// started.
func lastBackup(ctx context.Context, js streams.Client) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, backupRetry)
	defer cancel()
	settings := streams.BucketStream(streams.BucketSettings)
	m, err := js.Last(ctx, settings, streams.KeySubject(streams.BucketSettings, control.SettingBackup))
	if err != nil || m.Seq > 0 {
		return m.When, err
	}
	info, err := js.StreamInfo(ctx, settings)
	return info.Created, err
}
