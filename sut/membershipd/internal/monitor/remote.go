package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	remoteInterval = 250 * time.Millisecond  // between two questions to the leader of a stream without a local replica
	remoteTimeout  = 1500 * time.Millisecond // questions overlap: one that arrives during an election gets no answer
)

// Remote asks the leaders of streams that have no replica on this node.
type Remote struct {
	js streams.Client

	mu     sync.Mutex
	wanted []string
	infos  map[string]remoteInfo
}

type remoteInfo struct {
	asked    time.Time // when the question was sent that was answered last
	leader   string
	replicas int
	bytes    uint64
	maxBytes uint64
}

// NewRemote returns a Remote that asks nothing yet.
func NewRemote(js streams.Client) *Remote {
	return &Remote{js: js, infos: map[string]remoteInfo{}}
}

// want sets the streams to ask about.
func (r *Remote) want(streams []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wanted = streams
}

func (r *Remote) fill(f *health.BucketFacts, stream string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	info, ok := r.infos[stream]
	if !ok {
		return
	}
	f.Replicas, f.Leader, f.RemoteAge = info.replicas, info.leader, time.Since(info.asked)
	f.Bytes, f.MaxBytes = info.bytes, info.maxBytes
}

// Run asks until ctx ends.
func (r *Remote) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		r.mu.Lock()
		streams := r.wanted
		r.mu.Unlock()
		for _, s := range streams {
			wg.Go(func() { r.ask(ctx, s) })
		}
		if !tick.Wait(ctx, remoteInterval) {
			return
		}
	}
}

func (r *Remote) ask(ctx context.Context, stream string) {
	ctx, cancel := context.WithTimeout(ctx, remoteTimeout)
	defer cancel()
	asked := time.Now()
	info, err := r.js.StreamInfo(ctx, stream)
	if err != nil || info.Cluster == nil {
		return // the growing age of the last answer shows the failure
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if asked.After(r.infos[stream].asked) {
		r.infos[stream] = remoteInfo{asked: asked, leader: info.Cluster.Leader, replicas: info.Config.Replicas,
			bytes: info.State.Bytes, maxBytes: uint64(max(info.Config.MaxBytes, 0))}
	}
}
