package backup

import (
	"context"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file limits the amount of data in flight during uploads and snapshots.
//
// On a slow link, all data in flight waits in one queue. Once that queue is a few seconds long,
// nats-server aborts the snapshot or the restore or disconnects the client, and other requests time
// out. So transfers start small, and grow to keep about as much data in flight as the link carries
// in one second.
//
// An upload sends one chunk at a time, so its chunk size is its data in flight. A snapshot is a
// download, and its window is the number of bytes that the server may send ahead.
const (
	minWindow    = 256 << 10 // two seconds at 1 Mbit/s
	minChunkSize = 8 << 10
	// maxChunkSize carries a compressed block in two round trips, and stays below the default max_payload. The server
	// can unpack nothing until it has a whole block.
	maxChunkSize = 768 << 10
	// fastResponse is the response time below which an upload doubles its chunks.
	fastResponse = slowResponse / 16
	// slowResponse is the response time above which an upload shrinks its chunks. It is longer than
	// the round trip of a satellite link.
	slowResponse        = 700 * time.Millisecond
	reservePollInterval = 5 * time.Millisecond
)

// nextChunkSize returns the size of an upload's next chunk, given the size of the previous chunk
// and the time until its response.
func nextChunkSize(size int, took time.Duration) int {
	switch {
	case took > slowResponse:
		return max(size/2, minChunkSize)
	case took < fastResponse:
		return min(2*size, maxChunkSize)
	}
	return min(size+minChunkSize, maxChunkSize)
}

// A downlink measures the throughput of one connection, and shares it among concurrent snapshots.
type downlink struct {
	mu                sync.Mutex
	intervalStart     time.Time // start of the current one-second interval
	current, previous int64     // bytes received in the current and the previous active interval
	reserved          int64     // sum of the shares of the open snapshots
}

func (l *downlink) recordReceived(bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.intervalStart) > time.Second {
		l.intervalStart = time.Now()
		l.previous = l.current
		l.current = 0
	}
	l.current += int64(bytes)
}

// capacity returns the number of bytes that all snapshots together may have in flight.
func (l *downlink) capacity() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(l.current, l.previous, minWindow)
}

// window returns the number of bytes that one snapshot may have in flight.
func (l *downlink) window() int64 { return max(l.capacity()/2, minWindow) }

// reserve waits until the link has room for a snapshot of a stream of the given size. It returns
// the snapshot's window, which is at most maxWindow. The caller must call release when the snapshot
// ends.
func (l *downlink) reserve(ctx context.Context, size, maxWindow int64) (window int64, release func(), _ error) {
	var share int64
	if !await.Until(ctx, reservePollInterval, func() bool {
		window = min(l.window(), maxWindow)
		share = min(window, size+minChunkSize) // a small stream cannot fill its window
		return l.tryReserve(share, l.capacity())
	}) {
		return 0, nil, ctx.Err()
	}
	return window, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reserved -= share
	}, nil
}

func (l *downlink) tryReserve(share, capacity int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	fits := l.reserved+share <= capacity
	if fits {
		l.reserved += share
	}
	return fits
}
