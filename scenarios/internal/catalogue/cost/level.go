package cost

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"runtime"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// The figures of a level. Policies name them.
const (
	goroutines  = "goroutines"
	descriptors = "descriptors"
	smallHeap   = "small_heap_bytes" // in objects of up to 18 kB, without the server's buffers that come and go
	wholeHeap   = "heap_bytes"
)

// collections is how many a node makes for one level. Two empty its pools, and some of the others find it at rest.
const collections = 8

// level returns what all nodes hold.
func (s *site) level(ctx context.Context) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	nodes := s.Nodes()
	each := make([]figures, len(nodes))
	err := await.Each(len(nodes), func(i int) (err error) {
		if each[i], err = s.liveHeap(ctx, nodes[i]); err != nil {
			return fmt.Errorf("measure the heap of %s: %w", nodes[i].ID(), err)
		}
		held, err := handles(ctx, nodes[i])
		each[i].add(held, 1)
		return err
	})
	if err != nil {
		return nil, err
	}
	sum := figures{}
	for _, held := range each {
		sum.add(held, 1)
	}
	return sum, nil
}

// liveHeap returns the lowest heap during some collections. No request starts one. But a profile, however short, leaves
// a megabyte of garbage, nearly all of it in large objects.
func (s *site) liveHeap(ctx context.Context, n cluster.Node) (figures, error) {
	first, err := memStats(ctx, n)
	if err != nil {
		return nil, err
	}
	answers, err := s.system.SubscribeSync("_INBOX.profile." + string(n.ID())) // new subjects would fill the caches
	if err != nil {
		return nil, err
	}
	defer func() { _ = answers.Unsubscribe() }() // it fails only without a connection
	request := fmt.Appendf(nil, `{"server_name":%q,"exact_match":true,"name":"block"}`, n.ID())
	small, whole := math.Inf(1), math.Inf(1)
	for mem := first; mem.NumGC < first.NumGC+collections; {
		if err := s.system.PublishRequest("$SYS.REQ.SERVER.PING.PROFILEZ", answers.Subject, request); err != nil {
			return nil, err
		}
		if _, err := answers.NextMsgWithContext(ctx); err != nil {
			return nil, err
		}
		if mem, err = memStats(ctx, n); err != nil {
			return nil, err
		}
		small, whole = min(small, inSmallObjects(mem)), min(whole, float64(mem.HeapAlloc))
	}
	return figures{smallHeap: small, wholeHeap: whole}, nil
}

func inSmallObjects(mem *runtime.MemStats) (bytes float64) {
	for _, class := range mem.BySize {
		bytes += float64(class.Size) * float64(class.Mallocs-class.Frees)
	}
	return bytes
}

// handles reads goroutines and descriptors from the node's metrics.
func handles(ctx context.Context, n cluster.Node) (figures, error) {
	address, err := url.JoinPath(n.Endpoints().Status, "../metrics")
	if err != nil {
		return nil, err
	}
	_, page, err := observe.Get(ctx, address)
	if err != nil {
		return nil, err
	}
	held, byMetric := figures{}, map[string]string{"go_goroutines": goroutines, "process_open_fds": descriptors}
	for line := range strings.SplitSeq(string(page), "\n") {
		if metric, value, _ := strings.Cut(line, " "); byMetric[metric] != "" {
			if held[byMetric[metric]], err = strconv.ParseFloat(value, 64); err != nil {
				return nil, fmt.Errorf("read %s of %s: %w", metric, n.ID(), err)
			}
		}
	}
	return held, nil
}
