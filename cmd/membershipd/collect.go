package main

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/unibus/unibus/sut/await"
)

const (
	collectEvery = 15 * time.Second
	collectRest  = 100      // times the duration of a collection, if that is longer
	largeHeap    = 64 << 20 // bytes; the runtime collects a smaller one soon enough
)

// collectWhenIdle keeps the garbage of a quiet node with many streams from piling up, until ctx ends.
//
// The runtime collects when the heap has doubled, or after two minutes. nats-server takes two buffers of 256 kB for
// each stream that gets a message. They count as heap although they are hardly touched, so a thousand streams make
// room for half a gigabyte of garbage.
func collectWhenIdle(ctx context.Context) {
	for before, pause := readHeap(), collectEvery; await.Sleep(ctx, pause); before = readHeap() {
		if readHeap().overdue(before) {
			began := time.Now()
			runtime.GC()
			pause = min(max(collectEvery, collectRest*time.Since(began)), 2*time.Minute)
		}
	}
}

type heapState struct{ liveBytes, collections uint64 }

func readHeap() heapState {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples)
	return heapState{samples[0].Value.Uint64(), samples[1].Value.Uint64()}
}

func (h heapState) overdue(before heapState) bool {
	return h.liveBytes >= largeHeap && h.collections == before.collections
}
