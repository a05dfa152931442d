// Package absence records why a replica lacks messages.
//
// A store keeps no trace of most removals, so a deleted message and a lost one look alike. Nearly all absences are
// removals. A Record therefore lists the others, and only until all replicas agree on them.
package absence

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// Reason is a replica's word on a message that it lacks. Nodes of different releases exchange it: only add values.
type Reason int

// The reasons.
const (
	Unknown   Reason = iota // the node runs a release that keeps no record
	Removed                 // it has applied a deletion, a purge, a limit or an expiry
	Unseen                  // it never stored the message, or dropped it without a cause that it knows
	Lost                    // its Raft log shows the message, and nothing that has removed it
	Unreached               // the replica ends before that sequence
)

const (
	fileName = "absent.json" // in the stream's directory
	maxSpans = 4096          // of unseen messages, and of evicted ones; older ones merge
)

// Record belongs to one replica of a stream. A nil Record is empty.
type Record struct {
	store     server.StreamStore
	config    func() server.StreamConfig
	expiry    *seam.Expiry
	isolation *sync.RWMutex
	path      string // "" for a stream in memory
	repeats   atomic.Bool

	saving sync.Mutex
	saved  file

	mu      sync.Mutex
	gaps    gaps
	evicted evictions
	agreed  limits // see Agrees; zero if unknown
	stored  uint64 // the store has skipped the sequences after this one
}

// file may only gain fields.
type file struct {
	gaps

	Agreed limits `json:"agreed_limits,omitzero"`
}

func (f file) equal(other file) bool {
	return slices.Equal(f.Lost, other.Lost) && slices.Equal(f.Unseen, other.Unseen) && f.Agreed == other.Agreed
}

type gaps struct {
	Lost   seqset.Set `json:"lost,omitempty"`
	Unseen seqset.Set `json:"unseen,omitempty"`
}

func (g gaps) without(s seqset.Set) gaps { return gaps{g.Lost.Without(s), g.Unseen.Without(s)} }

func (g gaps) empty() bool { return len(g.Lost)+len(g.Unseen) == 0 }

// Follow records the changes of a replica from now on. dir is "" for a stream in memory. Unless the server has just
// opened the stream from its files, what it lacks so far counts as unseen.
func Follow(m seam.Machine, dir string, opened bool) *Record {
	r := &Record{store: m.Store(), config: m.Config, expiry: m.Expiry(), isolation: m.Isolation()}
	if dir != "" {
		r.path = filepath.Join(dir, fileName)
	}
	r.stored, r.evicted.limits = r.state().LastSeq, limitsOf(m.Config())
	loaded := false
	if opened {
		loaded = r.load() == nil
	}
	if !loaded {
		r.addUnseen(r.absent())
	}
	seam.AfterUpdates(r.store, r.changed)
	return r
}

func (r *Record) state() (s server.StreamState) {
	r.store.FastState(&s)
	return s
}

// absent returns all sequences if the store cannot list its messages.
func (r *Record) absent() seqset.Set {
	all := seqset.Range(1, r.state().LastSeq)
	held, _ := seqset.InStore(r.store)
	return all.Without(held)
}

// Why takes a sequence that the replica lacks.
func (r *Record) Why(seq uint64) Reason {
	if r == nil {
		return Unseen
	}
	last := r.state().LastSeq
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case seq > last:
		return Unreached
	case r.gaps.Lost.Has(seq):
		return Lost
	case seq > r.stored || r.gaps.Unseen.Has(seq):
		return Unseen
	}
	return Removed
}

// Lost returns the sequences with that reason. The caller must not change them.
func (r *Record) Lost() seqset.Set {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gaps.Lost
}

// HasUnseen reports whether the record lists any sequence as Unseen.
func (r *Record) HasUnseen() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.gaps.Unseen) > 0
}

// Add notes what a start has found missing.
func (r *Record) Add(lost, unseen seqset.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gaps.Lost = seqset.Union(r.gaps.Lost.Without(unseen), lost)
	r.addUnseen(unseen)
}

// Settle takes sequences for removed from now on, because no replica has to keep them.
func (r *Record) Settle(gone seqset.Set) error {
	if r == nil || len(gone) == 0 {
		return nil
	}
	r.saving.Lock()
	defer r.saving.Unlock()
	last, uneven := r.state().LastSeq, evictsUnevenly(r.config())
	r.mu.Lock()
	r.skipTo(min(last, gone[len(gone)-1].Last))
	r.gaps = r.gaps.without(gone)
	r.evicted.forget(gone)
	if uneven { // a replica that applies the log again may keep one of them
		r.evicted.settled = seqset.Union(r.evicted.settled, gone)
	}
	r.mu.Unlock()
	if r.saved.empty() {
		return nil
	}
	return r.save()
}

// Save makes the record outlast a restart.
func (r *Record) Save() error {
	if r == nil {
		return nil
	}
	r.saving.Lock()
	defer r.saving.Unlock()
	return r.save()
}

func (r *Record) save() error {
	last := r.state().LastSeq
	r.mu.Lock()
	now := file{gaps{r.gaps.Lost, seqset.Union(r.gaps.Unseen, seqset.Range(r.stored+1, last))}, r.agreed}
	r.mu.Unlock()
	if r.path == "" || now.equal(r.saved) {
		return nil
	}
	content, _ := json.Marshal(now) // numbers
	if err := durable.Replace(r.path, content); err != nil {
		return fmt.Errorf("note the missing messages: %w", err)
	}
	r.saved = now
	return nil
}

func (r *Record) load() error {
	content, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := cmp.Or(err, json.Unmarshal(content, &r.saved)); err != nil {
		return err
	}
	r.agreed = r.saved.Agreed
	absent := r.absent() // a repair may have brought messages back
	r.gaps = gaps{seqset.Union(r.saved.Lost).Within(absent), seqset.Union(r.saved.Unseen).Within(absent)}
	return nil
}
