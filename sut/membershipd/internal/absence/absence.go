// Package absence records why a stream replica lacks messages.
//
// A store keeps no trace of most removals, so a deleted message and a lost one look alike. Package compare must tell
// them apart: if two replicas lack a message that the third has, the third copy should go if they deleted it, and
// must stay if they lost it.
//
// Nearly all missing messages were removed on purpose, so a Record lists only the exceptions, and treats every other
// missing sequence as Removed:
//
//   - Lost: at a start, the Raft log showed the message, but the store lacked it and nothing explains its removal.
//   - Unseen: the replica never stored the message, or dropped it for no known cause. A leader's snapshot, for
//     example, gives no reasons for the sequences that it lists as deleted.
//
// Unseen is the safe answer in case of doubt, because only Removed lets a vote delete another replica's copy. The
// lists are saved in absent.json in the stream's directory. A sequence stays listed until MarkRemoved is called for it,
// once the replicas agree that it is gone.
//
// changes.go classifies removals as they happen. evictions.go additionally tracks the messages that the stream's
// limits have evicted.
package absence

import (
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

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// A Reason says why a replica lacks a message. Nodes of different releases exchange these numbers, so only append
// new values.
type Reason int

// The reasons for a missing message.
const (
	Unknown   Reason = iota // the node runs a release that keeps no record
	Removed                 // the replica applied a deletion, an ack, a purge, a limit or an expiry
	Unseen                  // it never stored the message, or dropped it for no known cause
	Lost                    // its Raft log shows the message, and no removal of it
	Unreached               // the sequence is beyond the replica's last sequence
)

const (
	fileName = "absent.json" // in the stream's directory
	maxSpans = 4096          // in a set of unseen or evicted sequences; see insertBounded
)

// A Record tracks why one stream replica lacks messages. A nil Record is empty, and supports all methods except
// AddGaps, InitPresumedEvictions and IgnoreRemovals.
type Record struct {
	store            server.StreamStore
	config           func() server.StreamConfig
	expiry           *seam.Expiry  // tells whether the store's expiry timer is suspended
	isolation        *sync.RWMutex // nats-server holds it during a publish, a deletion or a purge
	path             string        // "" for a stream in memory
	ignoringRemovals atomic.Bool   // see IgnoreRemovals

	saveMu sync.Mutex // guards saved and the file; acquired before mu
	saved  savedState // the file's current contents

	mu            sync.Mutex
	gaps          gaps
	evicted       evictionState
	agreedLimits  limits // the stream's limits when the replica last agreed with its peers; zero if unknown
	lastStoredSeq uint64 // the highest sequence accounted for; the store skipped any later ones, so they are unseen
}

// savedState is the format of absent.json. Other releases read it, so only add fields.
type savedState struct {
	gaps

	Agreed limits `json:"agreed_limits,omitzero"`
}

func (f savedState) equal(other savedState) bool {
	return slices.Equal(f.Lost, other.Lost) && slices.Equal(f.Unseen, other.Unseen) && f.Agreed == other.Agreed
}

// gaps holds the missing sequences whose reason is not Removed.
type gaps struct {
	Lost   seqset.Set `json:"lost,omitempty"`
	Unseen seqset.Set `json:"unseen,omitempty"`
}

func (g gaps) without(s seqset.Set) gaps {
	return gaps{Lost: g.Lost.Without(s), Unseen: g.Unseen.Without(s)}
}

func (g gaps) empty() bool { return len(g.Lost)+len(g.Unseen) == 0 }

// Track returns a Record that tracks the changes of m, this node's replica of a stream, from now on. dir is the
// stream's directory, or "" for a stream in memory.
//
// If opened is true, the server has just opened the stream from its files, and Track loads the saved record.
// Otherwise, or if that record is unreadable, everything that the replica lacks so far counts as unseen.
func Track(m seam.Machine, dir string, opened bool) *Record {
	r := &Record{store: m.Store(), config: m.Config, expiry: m.Expiry(), isolation: m.IsolationLock()}
	if dir != "" {
		r.path = filepath.Join(dir, fileName)
	}
	r.lastStoredSeq = r.state().LastSeq
	r.evicted.notedLimits = limitsOf(m.Config())
	loaded := false
	if opened {
		loaded = r.load() == nil
	}
	if !loaded {
		r.addUnseen(r.missingFromStore())
	}
	seam.AfterUpdates(r.store, r.onStoreUpdate)
	return r
}

func (r *Record) state() (s server.StreamState) {
	r.store.FastState(&s)
	return s
}

// missingFromStore returns the sequences up to the last one that the store lacks. If the store cannot list its
// messages, it returns all of them.
func (r *Record) missingFromStore() seqset.Set {
	all := seqset.Range(1, r.state().LastSeq)
	held, _ := seqset.InStore(r.store)
	return all.Without(held)
}

// Why returns the reason for a missing message. The caller must know that the replica lacks seq. A nil Record
// returns Unseen.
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
	case seq > r.lastStoredSeq || r.gaps.Unseen.Has(seq):
		return Unseen
	}
	return Removed
}

// Lost returns the sequences whose reason is Lost. The caller must not modify the set.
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

// AddGaps records the messages that were found missing when the stream started.
func (r *Record) AddGaps(lost, unseen seqset.Set) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.gaps.Lost = seqset.Union(r.gaps.Lost.Without(unseen), lost)
	r.addUnseen(unseen)
}

// MarkRemoved marks sequences as Removed, because a comparison has shown that no replica is to keep them.
func (r *Record) MarkRemoved(gone seqset.Set) error {
	if r == nil || len(gone) == 0 {
		return nil
	}
	r.saveMu.Lock()
	defer r.saveMu.Unlock()
	last := r.state().LastSeq
	uneven := evictsUnevenly(r.config())
	r.mu.Lock()
	// Account for skipped sequences first. Why would otherwise go on reporting those in gone as Unseen.
	r.markUnseenUpTo(min(last, gone[len(gone)-1].Last))
	r.gaps = r.gaps.without(gone)
	r.evicted.forget(gone)
	// Remember them as evicted: a replica that applies the log again may evict differently, and keep one of them.
	if uneven {
		r.evicted.goneEverywhere = seqset.Union(r.evicted.goneEverywhere, gone)
	}
	r.mu.Unlock()
	// The file lists no gaps, so it has nothing to correct.
	if r.saved.empty() {
		return nil
	}
	return r.save()
}

// Save writes the record to disk if it has changed. It does nothing for a stream in memory.
func (r *Record) Save() error {
	if r == nil {
		return nil
	}
	r.saveMu.Lock()
	defer r.saveMu.Unlock()
	return r.save()
}

// save requires r.saveMu.
func (r *Record) save() error {
	last := r.state().LastSeq
	r.mu.Lock()
	skipped := seqset.Range(r.lastStoredSeq+1, last)
	state := savedState{
		gaps:   gaps{Lost: r.gaps.Lost, Unseen: seqset.Union(r.gaps.Unseen, skipped)},
		Agreed: r.agreedLimits,
	}
	r.mu.Unlock()
	if r.path == "" || state.equal(r.saved) {
		return nil
	}
	content, _ := json.Marshal(state) // cannot fail: it holds only numbers
	if err := durable.Replace(r.path, content); err != nil {
		return fmt.Errorf("save the record of missing messages: %w", err)
	}
	r.saved = state
	return nil
}

// load reads the saved record. A missing file is an empty record.
func (r *Record) load() error {
	content, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := json.Unmarshal(content, &r.saved); err != nil {
		return err
	}
	r.agreedLimits = r.saved.Agreed
	absent := r.missingFromStore() // a repair may have brought messages back
	// Union sorts and merges the spans, which come from a file.
	r.gaps = gaps{
		Lost:   seqset.Union(r.saved.Lost).Intersect(absent),
		Unseen: seqset.Union(r.saved.Unseen).Intersect(absent),
	}
	return nil
}
