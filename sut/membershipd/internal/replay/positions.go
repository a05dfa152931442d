package replay

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file saves how far a stream has copied each of its sources.
//
// nats-server saves these positions every two minutes, and otherwise derives them from the stored messages.
// That fails once the messages are removed: after a kill, a drained work queue would copy its finished jobs
// again. So the positions are saved whenever a message is removed that the saved positions do not cover.
//
// With --sync always, the positions are synced too, or a power failure would have the same effect. One sync covers all
// messages stored so far, so a work queue with a backlog rarely needs one. The sync for an eviction waits for the next
// sweep, because a bucket with a busy key would otherwise sync once more for each write. That is safe for the source
// of the evicting message, whose position the server derives from that message.
//
// A position is the last sequence copied from a source. Its Ident identifies the source stream, so that a position is
// not applied to a stream that was recreated.

// positionsFile is a file in the stream's directory. Its first line is a CRC-32, a space, and savedPositions as
// JSON. The file is overwritten in place. If it is unreadable, the stream copies some messages again.
const positionsFile = "source-positions"

// anySeq makes [sourcePositions.save] check for changes whichever messages were removed.
const anySeq = 0

type savedPositions struct {
	LastSeq uint64                              `json:"last_seq"` // the stream's last sequence at the time
	Sources map[string]server.StreamSourceState `json:"sources"`
}

// sourcePositions maintains one stream's positionsFile.
type sourcePositions struct {
	store       server.StreamStore
	appender    *seam.Appender
	workarounds *workaround.Set
	warn        func(error)

	mu         sync.Mutex
	saved      map[string]server.StreamSourceState
	coveredSeq uint64 // the saved positions account for all messages up to this sequence
	removedSeq uint64 // the highest sequence that has been removed, or may have been
	syncedSeq  uint64 // like coveredSeq, but for the positions that survive a power failure
	unsynced   bool   // the file has been written since its last sync
	dirSynced  bool   // the file's directory entry survives a power failure
}

// restorePositions reads positionsFile and applies it to the store. It returns nil if the workaround is off.
func restorePositions(r *recorder, replicated bool, warn func(error)) *sourcePositions {
	if !r.workarounds.On(workaround.SaveSourcePositions) {
		return nil
	}
	p := &sourcePositions{store: r.store, appender: r.appender, workarounds: r.workarounds, warn: warn}
	content, _ := os.ReadFile(p.path()) // most streams have no such file
	line, _, _ := bytes.Cut(content, []byte("\n"))
	sum, body, _ := bytes.Cut(line, []byte(" "))
	var file savedPositions
	// Ignore a file that is ahead of an unreplicated store: the store has lost its newest messages and must
	// copy them again. A replicated store gets them back from its Raft group.
	if string(sum) == checksum(body) && json.Unmarshal(body, &file) == nil &&
		(replicated || file.LastSeq <= p.appender.Extent().LastSeq) {
		p.saved = file.Sources
	}
	p.unsynced = p.saved != nil // the previous run may not have synced the file
	p.save(anySeq)
	return p
}

func (p *sourcePositions) path() string { return filepath.Join(p.appender.Dir(), positionsFile) }

func checksum(b []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(b)) }

// save updates the file unless it already covers the message removedSeq, which may be anySeq. save also advances
// the store's positions where they are behind the saved ones, as after a restart or the replay of a snapshot.
func (p *sourcePositions) save(removedSeq uint64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if removedSeq > 0 && removedSeq <= p.coveredSeq {
		return
	}
	// Read the last sequence before the positions, so that coveredSeq never includes a message that they lack.
	before := p.appender.Extent()
	if before.Blocks == 0 { // the store is closed, and its directory may belong to a new stream
		return
	}
	current := p.store.SourcesState()
	behind := false
	for name, position := range current {
		savedPosition := p.saved[name]
		// A store without a position has no Ident to compare, so it takes the saved position.
		sameSource := position.Seq == 0 || position.Ident == savedPosition.Ident
		if sameSource && savedPosition.Seq > position.Seq {
			current[name] = savedPosition
			behind = true
		}
	}
	if behind {
		p.workarounds.Count(workaround.SaveSourcePositions)
		p.store.ApplySourcesState(current)
	}
	if !maps.Equal(current, p.saved) {
		content := savedPositions{LastSeq: p.appender.Extent().LastSeq, Sources: current}
		// ErrNotExist means that the stream's directory has been removed, and the positions with it.
		if err := p.write(content); !errors.Is(err, fs.ErrNotExist) {
			p.warn(err) // does nothing if err is nil
		}
		p.unsynced = true
	}
	p.saved = current
	p.coveredSeq = before.LastSeq
}

// onRemoval saves the positions after the removal of the message seq, which may be severalMessages.
func (p *sourcePositions) onRemoval(seq uint64, isEviction func() bool) {
	if p == nil {
		return
	}
	p.save(seq)
	if seq == severalMessages {
		seq = p.appender.Extent().LastSeq // the highest that may be among them
	}
	p.mu.Lock()
	p.removedSeq = max(p.removedSeq, seq)
	p.mu.Unlock()
	if p.needsSync() && !isEviction() {
		p.sync()
	}
}

// needsSync reports whether a power failure could lose both a removed message and the position that it stands for.
func (p *sourcePositions) needsSync() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unsynced && p.removedSeq > p.syncedSeq && (p.appender.SyncsEachWrite() || p.appender.ReliesOnLog())
}

// sync makes the saved positions survive a power failure.
func (p *sourcePositions) sync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	f, err := os.OpenFile(p.path(), os.O_WRONLY, 0)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err == nil && !p.dirSynced {
		err = durable.SyncDir(p.appender.Dir())
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.warn(err)
		return
	}
	p.unsynced = false
	p.dirSynced = err == nil
	p.syncedSeq = p.coveredSeq
}

func (p *sourcePositions) write(content savedPositions) error {
	f, err := os.OpenFile(p.path(), os.O_WRONLY|os.O_CREATE, durable.FileMode)
	if err != nil {
		return err
	}
	body, _ := json.Marshal(content) // cannot fail
	_, err = fmt.Fprintf(f, "%s %s\n", checksum(body), body)
	return errors.Join(err, f.Close())
}
