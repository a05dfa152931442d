package main

import (
	"runtime"
	"testing"
)

func TestOnlyALargeQuietHeapIsOverdue(t *testing.T) {
	t.Parallel()
	before, buffers := readHeap(), make([]byte, largeHeap)
	runtime.GC()
	large, small := readHeap(), heapState{liveBytes: largeHeap - 1}
	runtime.KeepAlive(buffers)
	if !large.overdue(large) {
		t.Errorf("%+v is not overdue without a collection", large)
	}
	if large.overdue(before) {
		t.Errorf("%+v is overdue although it was collected after %+v", large, before)
	}
	if small.overdue(small) {
		t.Error("a small heap is overdue")
	}
}
