package main

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

const (
	minGCInterval    = 15 * time.Second
	maxGCInterval    = 2 * time.Minute
	gcIntervalFactor = 100      // the interval grows to this multiple of a slow collection's duration
	largeHeap        = 64 << 20 // bytes; the runtime collects a smaller heap often enough
)

// runIdleGC forces a garbage collection whenever the heap is large and the runtime has not collected for a
// whole interval. It returns when ctx is done.
//
// By default the runtime collects when the heap has doubled, or after two minutes. nats-server allocates two 256
// kB buffers for each stream that receives a message. They count as live heap although they are hardly touched, so
// on a quiet node with a thousand streams, half a gigabyte of garbage could pile up between collections.
func runIdleGC(ctx context.Context) {
	interval := minGCInterval
	before := readHeap()
	for await.Sleep(ctx, interval) {
		if readHeap().overdue(before) {
			start := time.Now()
			runtime.GC()
			// Aim to spend at most 1/gcIntervalFactor of the time in forced collections.
			interval = gcIntervalFactor * time.Since(start)
			interval = min(max(minGCInterval, interval), maxGCInterval)
		}
		before = readHeap()
	}
}

type heapState struct{ liveBytes, collections uint64 }

func readHeap() heapState {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples)
	return heapState{liveBytes: samples[0].Value.Uint64(), collections: samples[1].Value.Uint64()}
}

// overdue reports whether the heap is large and no collection has completed since before was read.
func (h heapState) overdue(before heapState) bool {
	return h.liveBytes >= largeHeap && h.collections == before.collections
}
