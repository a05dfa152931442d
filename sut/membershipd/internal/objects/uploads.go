package objects

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// A bucket remembers so many idle uploads, for so long. To forget one only means to read more of the store later.
const (
	maxIdle     = 4096
	forgetAfter = 10 * time.Minute
)

// An upload is what the leader knows of the chunks with one NUID. It holds none of their data.
type upload struct {
	subject string
	changed tick.Signal
	arrived atomic.Int64           // bytes, at this replica
	object  atomic.Pointer[string] // the subject of a record that named the chunks when another came to replace it

	// A record or a purge has the turn from its check until the stream has applied it.
	turn    sync.Mutex
	content content

	// uploads.mu guards these.
	users    int
	lastUsed time.Time
	over     bool
}

// uploads are those of one bucket, by the subject of their chunks.
type uploads struct {
	mu   sync.Mutex
	open map[string]*upload
}

// acquire returns the same upload to all callers, until each has released it.
func (all *uploads) acquire(subject string) *upload {
	all.mu.Lock()
	defer all.mu.Unlock()
	u := all.open[subject]
	if u == nil {
		u = &upload{subject: subject, changed: tick.NewSignal(), content: newContent()}
		all.open[subject] = u
	}
	u.users++
	u.lastUsed, u.over = time.Now(), false
	return u
}

// release takes whether the caller expects no further use.
func (all *uploads) release(u *upload, over bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	u.users--
	u.over = u.over || over
	if u.users == 0 && (u.over || len(all.open) > maxIdle) {
		delete(all.open, u.subject)
	}
}

func (all *uploads) wake(subject string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if u := all.open[subject]; u != nil {
		u.changed.Send()
	}
}

func (all *uploads) forgetIdle(now time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.open, func(_ string, u *upload) bool { return u.users == 0 && now.Sub(u.lastUsed) > forgetAfter })
}
