package cost

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"runtime"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file measures what the nodes hold on to: goroutines, file descriptors and live heap. leaks.go compares these
// figures before and after it creates and removes many objects.

// Names of the figures for what the nodes retain. Gate policies refer to these names, so they must not change.
const (
	goroutines  = "goroutines"
	descriptors = "descriptors"
	smallHeap   = "small_heap_bytes" // objects of up to 18 kB, which excludes the server's transient buffers
	wholeHeap   = "heap_bytes"
)

// gcCycles is the number of garbage collections over which a node's heap is observed. The first two empty its
// sync.Pools, and some of the others should find the node idle.
const gcCycles = 8

// readRetained returns the goroutines, file descriptors and live heap of all nodes together.
func (s *testCluster) readRetained(ctx context.Context) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	nodes := s.Nodes()
	each := make([]figures, len(nodes))
	err := await.Each(len(nodes), func(i int) (err error) {
		if each[i], err = s.liveHeap(ctx, nodes[i]); err != nil {
			return fmt.Errorf("measure the heap of %s: %w", nodes[i].ID(), err)
		}
		held, err := readProcessMetrics(ctx, nodes[i])
		each[i].add(held, 1 /* factor */)
		return err
	})
	if err != nil {
		return nil, err
	}
	sum := figures{}
	for _, held := range each {
		sum.add(held, 1 /* factor */)
	}
	return sum, nil
}

// liveHeap returns the smallest heap that a node has during [gcCycles] garbage collections.
//
// The server has no request that forces a collection, so liveHeap provokes collections by requesting profiles. Even
// a short profile leaves a megabyte of garbage, and nearly all of it is in large objects, which [smallHeap] does
// not count.
func (s *testCluster) liveHeap(ctx context.Context, n cluster.Node) (figures, error) {
	first, err := memStats(ctx, n)
	if err != nil {
		return nil, err
	}
	// Reuse one reply subject, because new subjects would fill the server's caches.
	systemAccount := s.system
	replies, err := systemAccount.SubscribeSync("_INBOX.profile." + string(n.ID()))
	if err != nil {
		return nil, err
	}
	defer func() { _ = replies.Unsubscribe() }() // it fails only without a connection
	request := fmt.Appendf(nil, `{"server_name":%q,"exact_match":true,"name":"block"}`, n.ID())
	small, whole := math.Inf(1), math.Inf(1)
	for mem := first; mem.NumGC < first.NumGC+gcCycles; {
		if err := systemAccount.PublishRequest("$SYS.REQ.SERVER.PING.PROFILEZ", replies.Subject, request); err != nil {
			return nil, err
		}
		if _, err := replies.NextMsgWithContext(ctx); err != nil {
			return nil, err
		}
		if mem, err = memStats(ctx, n); err != nil {
			return nil, err
		}
		small, whole = min(small, smallObjectBytes(mem)), min(whole, float64(mem.HeapAlloc))
	}
	return figures{smallHeap: small, wholeHeap: whole}, nil
}

// smallObjectBytes returns the live bytes in the size classes that MemStats.BySize lists, which end at 18 kB.
func smallObjectBytes(mem *runtime.MemStats) (bytes float64) {
	for _, class := range mem.BySize {
		bytes += float64(class.Size) * float64(class.Mallocs-class.Frees)
	}
	return bytes
}

// readProcessMetrics reads the numbers of goroutines and open file descriptors from a node's metrics endpoint.
func readProcessMetrics(ctx context.Context, n cluster.Node) (figures, error) {
	address, err := url.JoinPath(n.Endpoints().Status, "../metrics")
	if err != nil {
		return nil, err
	}
	page, err := observe.Fetch(ctx, address)
	if err != nil {
		return nil, err
	}
	held := figures{}
	byMetric := map[string]string{"go_goroutines": goroutines, "process_open_fds": descriptors}
	for line := range strings.SplitSeq(string(page), "\n") {
		if metric, value, _ := strings.Cut(line, " "); byMetric[metric] != "" {
			if held[byMetric[metric]], err = strconv.ParseFloat(value, 64); err != nil {
				return nil, fmt.Errorf("read %s of %s: %w", metric, n.ID(), err)
			}
		}
	}
	return held, nil
}
