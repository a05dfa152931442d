package monitor

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	probeInterval = time.Second
	probeRetry    = 150 * time.Millisecond // after a failure
	// A Raft group drops requests during an election. So the first attempts are short. Each failure
	// doubles the timeout, because a slow disk is not an outage.
	probeTimeoutMin = 400 * time.Millisecond
	probeTimeoutMax = 2 * time.Second
)

// NodeRecord is a node's entry in the bucket of nodes. The probe refreshes it; without that it
// expires.
type NodeRecord struct {
	Name      string    `json:"name"`
	PublicKey string    `json:"public_key"` // of the internal identity
	Client    string    `json:"client"`
	Cluster   string    `json:"cluster"`
	Version   string    `json:"version"`
	Started   time.Time `json:"started"`
	Refreshed time.Time `json:"refreshed"`
}

// Prober writes this node's record by compare-and-set, every second. Only a successful write proves
// that the control plane takes writes: it needs the bucket's leader, a quorum of its replicas, and
// a way there from this node.
type Prober struct {
	js     streams.Client
	log    *slog.Logger
	record NodeRecord
	kicks  chan struct{}
	good   atomic.Pointer[time.Time] // start of the last successful write
	failed atomic.Uint64
	onGood func()

	seq     uint64 // last known revision of the record
	known   bool
	timeout time.Duration
}

// NewProber returns a Prober that refreshes record, and calls onGood after each success.
func NewProber(js streams.Client, log *slog.Logger, record NodeRecord, onGood func()) *Prober {
	return &Prober{js: js, log: log, record: record, kicks: make(chan struct{}, 1), onGood: onGood,
		timeout: probeTimeoutMin}
}

// Kick cancels an attempt that went to a former leader, and starts the next one at once.
func (p *Prober) Kick() {
	select {
	case p.kicks <- struct{}{}:
	default:
	}
}

// Age returns the time since the last successful write began, or health.Never.
func (p *Prober) Age() time.Duration {
	if t := p.good.Load(); t != nil {
		return time.Since(*t)
	}
	return health.Never
}

// Failures counts failed writes.
func (p *Prober) Failures() uint64 { return p.failed.Load() }

// Run writes until ctx ends.
func (p *Prober) Run(ctx context.Context) {
	for ctx.Err() == nil {
		ok, kicked := p.attempt(ctx)
		switch {
		case ok:
			p.timeout = probeTimeoutMax // the probe works: allow more time before it counts as failed
			p.pause(ctx, tick.Next(probeInterval))
		case kicked:
			p.timeout = probeTimeoutMin
		default:
			p.failed.Add(1)
			p.timeout = min(2*p.timeout, probeTimeoutMax)
			p.pause(ctx, probeRetry)
		}
	}
}

func (p *Prober) pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-p.kicks:
		p.timeout = probeTimeoutMin
	case <-t.C:
	}
}

// attempt writes once. A kick cancels it.
func (p *Prober) attempt(ctx context.Context) (ok, kicked bool) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	done := make(chan bool, 1)
	go func() { done <- p.write(ctx) }()
	select {
	case ok := <-done:
		return ok, false
	case <-p.kicks:
		cancel()
		return <-done, true
	}
}

func (p *Prober) write(ctx context.Context) bool {
	subject := streams.KeySubject(streams.BucketNodes, p.record.Name)
	if !p.known {
		last, err := p.js.Last(ctx, streams.BucketStream(streams.BucketNodes), subject)
		if err != nil {
			p.log.Debug("probe: read this node's record", "error", err)
			return false
		}
		p.seq, p.known = last.Seq, true
	}
	start := time.Now()
	p.record.Refreshed = start.UTC()
	body, err := json.Marshal(p.record)
	if err != nil {
		p.log.Error("probe: encode this node's record", "error", err)
		return false
	}
	seq, err := p.js.Publish(ctx, subject, nil, body, &streams.Expect{Seq: p.seq})
	if err != nil {
		p.known = false // the write may have succeeded, or the record may have expired
		p.log.Debug("probe: write this node's record", "error", err)
		return false
	}
	p.seq = seq
	p.good.Store(&start)
	p.onGood()
	return true
}
