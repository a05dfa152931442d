// Package workload has recording clients. They use a cluster as applications do, and record every
// operation with its outcome, every delivery, and every change of their connections.
//
//	Setup ──> Run (until its context ends) ──> Drain ──> Close
//
// A recorded operation is exactly one attempt, except with [KV.Repeat]. The table in outcome.go defines
// what its outcome proves.
package workload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/cluster"
)

// Workload is one kind of traffic. The methods are called in the order Setup, Run, Drain, Close, by
// one goroutine at a time. Run may be called again after a pause. Close may be called at any time
// and more than once.
type Workload interface {
	Name() string
	// Setup creates streams and buckets and connects the clients. An error means that the harness
	// failed.
	Setup(ctx context.Context, e *Env) error
	// Run works until ctx is done, then records every operation in flight. Consumers may take some
	// more time to catch up. The end of ctx is no error.
	Run(ctx context.Context, e *Env) error
	// Drain reads everything back into the record. An incomplete drain is recorded as such, and is an
	// error too.
	Drain(ctx context.Context, e *Env) error
	// Close ends the clients.
	Close()
}

// DrainsInAnyOrder reports whether the Drain of w neither needs nor affects the Drain of another such workload. Other
// workloads must be drained in the order of their start: a [Copy], for example, after those that write to its origins.
func DrainsInAnyOrder(w Workload) bool {
	if s, ok := w.(*scoped); ok {
		w = s.Workload
	}
	switch w.(type) {
	case *Streams, *KV, *Control, *Appends, *WorkQueue, *OrderedConsumer, *Watcher, *Described:
		return true
	}
	return false
}

// Env is what the workloads of a run share.
type Env struct {
	Cluster  cluster.Cluster
	Recorder *history.Recorder
	Seed     uint64
	Identity Identity
	Users    map[string]Identity // of further accounts, by [Scope.Account]
	Log      *slog.Logger        // nil for none
	LogDir   string              // for files that become evidence
	// Density is the share of their usual operations that workloads do, where each one is expensive; 0
	// means all.
	Density float64

	scope  Scope
	stock  bool   // see stock.go
	prefix string // of the names of stock clients
	parent *Env   // of an Env in a scope; it has the fields below

	mu      sync.Mutex
	labels  map[string]int
	clients []*Client // every recording client that was created
}

// Pacer returns the pacer of a client, whose usual rate is given.
func (e *Env) Pacer(rate float64) *pace.Pacer {
	if e.Density > 0 {
		rate *= e.Density
	}
	return pace.New(rate)
}

// Pause returns how long clients wait between two operations, given the usual time.
func (e *Env) Pause(usual time.Duration) time.Duration {
	if e.Density > 0 {
		return time.Duration(float64(usual) / e.Density)
	}
	return usual
}

// Label makes a name unique within the run: "pub", then "pub2". Names are part of the values that
// clients write, so no two clients write the same value.
func (e *Env) Label(base string) string {
	e = e.root()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.labels == nil {
		e.labels = map[string]int{}
	}
	e.labels[base]++
	if n := e.labels[base]; n > 1 {
		return fmt.Sprintf("%s%d", base, n)
	}
	return base
}

// Logger never returns nil.
func (e *Env) Logger() *slog.Logger {
	if e.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return e.Log
}

func (e *Env) note(name, detail string, data map[string]any) {
	e.Recorder.Event(history.Event{Kind: "note", Name: name, Detail: detail, Data: data})
}

// Identity is an nkey user. It holds no seed that could be printed or encoded.
type Identity struct {
	public string
	seed   []byte
	sign   func(nonce []byte) ([]byte, error)
}

// NewIdentity creates a user.
func NewIdentity() (Identity, error) {
	pair, err := nkeys.CreateUser()
	if err != nil {
		return Identity{}, fmt.Errorf("create nkey: %w", err)
	}
	public, err := pair.PublicKey()
	seed, errSeed := pair.Seed()
	return Identity{public, seed, pair.Sign}, errors.Join(err, errSeed)
}

// Public is the public key, for cluster.Spec.AdminKey.
func (i Identity) Public() string { return i.public }

// PublicKey returns the same, as nkeys.KeyPair does.
func (i Identity) PublicKey() (string, error) { return i.public, nil }

// Sign signs a server's nonce.
func (i Identity) Sign(nonce []byte) ([]byte, error) {
	if i.sign == nil {
		return nil, errors.New("the clients have no identity")
	}
	return i.sign(nonce)
}
