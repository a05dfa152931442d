package backup

import (
	"context"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// On a slow link, all that is under way waits in one queue. After a few seconds of that, nats-server gives up the
// snapshot, the restore or the client, and other requests time out. So transfers begin with little, and keep about as
// much under way as the link carries in a second.
const (
	leastWindow = 256 << 10 // two seconds at 1 Mbit/s
	leastChunk  = 8 << 10
	// promptAnswer is more than the round trip of a satellite link.
	promptAnswer = 700 * time.Millisecond
	turnPoll     = 5 * time.Millisecond
)

// nextChunk returns the size of an upload's next chunk, by how long the answer to the last one took.
func nextChunk(size int, took time.Duration) int {
	if took > promptAnswer {
		return max(size/2, leastChunk)
	}
	return min(size+leastChunk, chunkSize)
}

// downlink shares one connection among snapshots.
type downlink struct {
	mu              sync.Mutex
	since           time.Time // the start of the present second
	present, former int64     // bytes that arrived in it, and in the last one that had any
	reserved        int64
}

func (l *downlink) arrived(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.since) > time.Second {
		l.since = time.Now()
		l.former = l.present
		l.present = 0
	}
	l.present += int64(bytes)
}

// capacity is how many bytes may be under way.
func (l *downlink) capacity() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.present, l.former, leastWindow)
}

// window is how many of them one snapshot may have.
func (l *downlink) window() int64 { return max(l.capacity()/2, leastWindow) }

// reserve waits until the link has room for the snapshot of a stream of that size, and returns its window.
func (l *downlink) reserve(ctx context.Context, size, most int64) (window int64, release func(), _ error) {
	var share int64
	if !await.Until(ctx, turnPoll, func() bool {
		window = min(l.window(), most)
		share = min(window, size+leastChunk)
		return l.take(share, l.capacity())
	}) {
		return 0, nil, ctx.Err()
	}
	return window, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reserved -= share
	}, nil
}

func (l *downlink) take(share, capacity int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	fits := l.reserved+share <= capacity
	if fits {
		l.reserved += share
	}
	return fits
}
