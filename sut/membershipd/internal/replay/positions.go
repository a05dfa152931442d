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

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// positionsFile, in a stream's directory, begins with a line of a CRC-32 and savedPositions. It is overwritten in
// place and never synced: with an earlier content or none, a source only copies messages again.
const positionsFile = "source-positions"

type savedPositions struct {
	LastSeq uint64                              `json:"last_seq"` // of the stream at that time
	Sources map[string]server.StreamSourceState `json:"sources"`
}

// positions records how far a stream has copied each source. The server saves that every two minutes, and else reads
// it from the messages. So after a kill, a drained queue would copy its finished jobs again.
type positions struct {
	store server.StreamStore
	end   *seam.Appender
	set   *workaround.Set
	warn  func(error)

	mu     sync.Mutex
	saved  map[string]server.StreamSourceState
	covers uint64 // the file accounts for the messages up to this one
}

// recallPositions gives a store the positions of its file. It returns nil if the workaround is off.
func recallPositions(r *recorder, replicated bool, warn func(error)) *positions {
	if !r.set.On(workaround.SourceForgotten) {
		return nil
	}
	p := &positions{store: r.store, end: r.end, set: r.set, warn: warn}
	content, _ := os.ReadFile(p.path()) // most streams have none
	line, _, _ := bytes.Cut(content, []byte("\n"))
	sum, body, _ := bytes.Cut(line, []byte(" "))
	var file savedPositions
	// A store that has lost its end must copy that again, unless it gets it from its Raft group.
	if string(sum) == checksum(body) && json.Unmarshal(body, &file) == nil &&
		(replicated || file.LastSeq <= p.end.Extent().LastSeq) {
		p.saved = file.Sources
	}
	p.save(0)
	return p
}

func (p *positions) path() string { return filepath.Join(p.end.Dir(), positionsFile) }

func checksum(b []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(b)) }

// save brings the file up to date if it does not account for a removed message, and always for 0. It also advances a
// store that is behind the file, as after a start or the replay of a snapshot.
func (p *positions) save(removed uint64) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if removed > 0 && removed <= p.covers {
		return
	}
	before := p.end.Extent()
	if before.Blocks == 0 { // the directory may be that of a later stream
		return
	}
	now, behind := p.store.SourcesState(), false
	for name, at := range now {
		if was := p.saved[name]; was.Seq > at.Seq && (at.Seq == 0 || at.Ident == was.Ident) {
			now[name], behind = was, true
		}
	}
	if behind {
		p.set.Count(workaround.SourceForgotten)
		p.store.ApplySourcesState(now)
	}
	if !maps.Equal(now, p.saved) {
		if err := p.write(savedPositions{p.end.Extent().LastSeq, now}); !errors.Is(err, fs.ErrNotExist) {
			p.warn(err)
		}
	}
	p.saved, p.covers = now, before.LastSeq
}

func (p *positions) write(content savedPositions) error {
	f, err := os.OpenFile(p.path(), os.O_WRONLY|os.O_CREATE, durable.FileMode)
	if err != nil {
		return err
	}
	body, _ := json.Marshal(content) // cannot fail
	_, err = fmt.Fprintf(f, "%s %s\n", checksum(body), body)
	return errors.Join(err, f.Close())
}
