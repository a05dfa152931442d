package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/internal/mark"
)

// messageRef is the position of one message in a block.
type messageRef struct {
	seq     uint64
	ts      int64
	off     uint32
	size    uint32
	subject uint32 // number of the subject; only where the stream limits messages per subject
	dead    bool
}

// block is one block during recovery.
type block struct {
	blockFile
	fileSize        int64
	tail            [sumLen]byte
	refs            []messageRef // in order of sequence, without placeholders
	tombs           []uint64
	maxTombstoneSeq uint64
	first, last     uint64 // as nats-server would set them
	msgs, bytes     uint64
	damage          []Damage
}

// recovery computes the live messages of a stream, as nats-server does when it starts.
type recovery struct {
	stream          Stream
	dir             string // of the blocks
	asOf            time.Time
	load            loader
	blocks          []*block
	full            []*block // those with messages or placeholders
	subjects        map[string]uint32
	ttls            map[uint64]int64 // messages with a time to live of their own, in seconds; -1 for never
	damage          []Damage
	falseTombstones falseTombstones

	first, last     uint64
	msgs, bytes     uint64
	maxTombstoneSeq uint64          // of an audit: the last sequence that a tombstone names
	visit           func(rawRecord) // called for every readable record, if set
}

func newRecovery(s Stream, asOf time.Time) *recovery {
	return &recovery{stream: s, dir: blockDir(s.Dir), asOf: asOf, subjects: map[string]uint32{}, ttls: map[uint64]int64{}}
}

func recoverStream(ctx context.Context, s Stream, asOf time.Time) (*recovery, error) {
	r := newRecovery(s, asOf)
	files, err := r.files()
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("read blocks: %w", err)
		}
		if err := r.readBlock(f); err != nil {
			return nil, err
		}
	}
	marked := mark.Read(s.Dir)
	if marked == (mark.Mark{}) {
		clear(r.falseTombstones.seqs) // only membershipd drops them
	}
	if err := r.loadState(); err != nil {
		return nil, err
	}
	r.dropOverlaps()
	r.setFirst()
	r.applyMark(marked)
	r.enforceLimits()
	r.setFirst()
	r.collectDamage()
	return r, nil
}

// files lists the blocks. It returns ErrEncrypted without their key.
func (r *recovery) files() ([]blockFile, error) {
	if err := r.stream.checkDecryptable(); err != nil {
		return nil, err
	}
	return blockFiles(r.dir)
}

// blockDir returns the directory that nats-server's recovery reads. An interrupted purge has moved
// the remaining block to newMsgsDir.
func blockDir(dir string) string {
	if files, err := blockFiles(filepath.Join(dir, newMsgsDir)); err == nil && len(files) > 0 {
		return filepath.Join(dir, newMsgsDir)
	}
	return filepath.Join(dir, msgsDir)
}

// readBlock scans one block. A block that cannot be read counts as damage; it is no error.
func (r *recovery) readBlock(f blockFile) error {
	b := &block{blockFile: f}
	r.blocks = append(r.blocks, b)
	l, ok := r.loadBlock(b)
	if !ok {
		return nil
	}
	h, err := newHash(r.stream.Config.Name + "-" + strconv.FormatUint(uint64(f.number), 10))
	if err != nil {
		return err
	}
	b.reset(indexBlock{})
	gaps := scan(l.decoded, h, r.lastSeqRead(), func(x rawRecord) {
		r.add(b, x)
		r.falseTombstones.observe(x)
		if r.visit != nil {
			r.visit(x)
		}
	})
	if len(b.refs) > 0 {
		r.full = append(r.full, b)
	}
	if l.why != "" {
		b.damage = append(b.damage, Damage{Block: f.number, Kind: Unreadable, Seq: firstGuess(gaps), Why: l.why})
	}
	for _, g := range gaps {
		d := Damage{Block: f.number, Kind: Checksum, Offset: int64(g.off), Length: int64(g.size), Seq: g.seq, Why: g.why}
		d.zeros = bytes.HasPrefix(l.stored[g.off:], make([]byte, fixedHeaderLen))
		d.unwritten = int64(len(l.decoded)) == l.fileSize && lacksSectors(l, g)
		d.tornGroupCommit = int64(len(l.decoded)) == l.fileSize && isTornGroupCommit(l, g)
		if g.overrun && l.why == "" && !d.zeros {
			d.Kind = Torn
		}
		if g.tombstone {
			d.Why += " (it was a tombstone)"
		}
		b.damage = append(b.damage, d)
	}
	return nil
}

func (r *recovery) loadBlock(b *block) (loadedBlock, bool) {
	l, err := r.load.load(r.stream, b.blockFile)
	if err != nil {
		b.damage = append(b.damage, Damage{Block: b.number, Kind: Unreadable, Why: err.Error()})
		return l, false
	}
	b.fileSize, b.tail = l.fileSize, l.tail
	return l, true
}

// lastSeqRead returns the last sequence read so far.
func (r *recovery) lastSeqRead() uint64 {
	if len(r.full) == 0 {
		return 0
	}
	recs := r.full[len(r.full)-1].refs
	return recs[len(recs)-1].seq
}

func firstGuess(gaps []gap) uint64 {
	if len(gaps) > 0 {
		return gaps[0].seq
	}
	return 0
}

// add notes a record of a block.
func (r *recovery) add(b *block, x rawRecord) {
	seq := x.seq &^ seqFlags
	if x.seq&tombstoneBit != 0 {
		b.tombs = append(b.tombs, seq)
		b.maxTombstoneSeq = max(b.maxTombstoneSeq, seq)
		return
	}
	if n := len(b.refs); n > 0 && seq <= b.refs[n-1].seq {
		return // nats-server skips a sequence that does not move up
	}
	if x.seq&erasedBit != 0 || seq == 0 {
		b.refs = append(b.refs, messageRef{seq: seq, off: uint32(x.off), dead: true})
		return
	}
	b.refs = append(b.refs, r.keep(x))
}

func (r *recovery) keep(x rawRecord) messageRef {
	out := messageRef{seq: x.seq, ts: x.ts, off: uint32(x.off), size: uint32(x.size)}
	c := r.stream.Config
	if c.MaxMsgsPer > 0 {
		n, ok := r.subjects[string(x.subject)]
		if !ok {
			n = uint32(len(r.subjects))
			r.subjects[string(x.subject)] = n
		}
		out.subject = n
	}
	if c.AllowMsgTTL && len(x.header) > 0 {
		if ttl := messageTTL(x.header); ttl != 0 {
			r.ttls[x.seq] = ttl
		}
	}
	return out
}

// reset clears the block's state, except for the first sequence in its index.
func (b *block) reset(x indexBlock) { b.first, b.last, b.msgs, b.bytes = x.first, 0, 0, 0 }

// rebuild computes the block's state from its records, as recovery does without a current index. x
// has the deletions of an outdated N.idx.
func (b *block) rebuild(x indexBlock) {
	b.reset(x)
	var last uint64
	needFirst := true
	for i := range b.refs {
		p := &b.refs[i]
		if placeholder := p.size == 0; placeholder || p.seq < b.first {
			p.dead = true
			if p.seq >= b.first {
				last = max(last, p.seq)
				if b.msgs == 0 {
					b.first = p.seq + 1
				}
			}
			continue
		}
		if needFirst {
			b.first, needFirst = p.seq, false
		}
		if p.seq <= last {
			p.dead = true
			continue
		}
		last = p.seq
		if p.dead = x.deleted.has(p.seq); !p.dead {
			b.msgs, b.bytes = b.msgs+1, b.bytes+uint64(p.size)
		}
	}
	b.last = last
	if b.msgs > 0 {
		return
	}
	switch {
	case b.first > 0:
		b.last = b.first - 1
	case b.maxTombstoneSeq > 0:
		b.first = b.maxTombstoneSeq + 1
		b.last = max(b.last, b.maxTombstoneSeq)
		if last > 0 {
			b.last = last
		}
	}
}

// useIndex sets the block's state from an index. Records that do not match the index are damage.
func (b *block) useIndex(x indexBlock) {
	b.reset(x)
	b.last = x.last
	var last uint64
	for i := range b.refs {
		p := &b.refs[i]
		p.dead = p.size == 0 || p.seq < x.first || p.seq > x.last || p.seq <= last || x.deleted.has(p.seq)
		last = max(last, p.seq)
		if !p.dead {
			b.msgs, b.bytes = b.msgs+1, b.bytes+uint64(p.size)
		}
	}
	if b.msgs == x.msgs() && b.bytes == x.bytes {
		return
	}
	if b.fileSize == 0 {
		b.damage = append(b.damage, Damage{Block: b.number, Kind: EmptyBlock, Seq: x.first,
			Why: fmt.Sprintf("the index counts %d messages in this block, but its file is empty", x.msgs())})
		return
	}
	if len(b.damage) == 0 {
		b.damage = append(b.damage, Damage{Block: b.number, Kind: Miscount,
			Why: fmt.Sprintf("the index counts %d messages with %d bytes in this block, the file has %d with %d", x.msgs(),
				x.bytes, b.msgs, b.bytes)})
	}
}

// readIndex reads index.db. It returns nil if the file is missing or damaged.
func (r *recovery) readIndex() (*indexState, error) {
	x, err := r.stream.readIndex(r.dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case errors.Is(err, errIndex):
		r.damage = append(r.damage, Damage{Kind: BadIndex, Why: err.Error()})
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read index: %w", err)
	}
	return x, nil
}

// loadState sets the stream's state from index.db if that is current, else from the blocks.
func (r *recovery) loadState() error {
	x, err := r.readIndex()
	if err != nil {
		return err
	}
	if x != nil && r.indexMatchesBlocks(x) {
		r.useIndex(x)
		return nil
	}
	r.rebuild()
	if x != nil {
		r.compareEnd(x)
	}
	return nil
}

// indexMatchesBlocks reports whether nats-server would use this index.db. The last block must end with the
// record that the index names as the last one, and every block with messages must exist.
func (r *recovery) indexMatchesBlocks(x *indexState) bool {
	if !x.consistent() || len(r.blocks) == 0 || len(x.blocks) == 0 {
		return false
	}
	lb := r.blocks[len(r.blocks)-1]
	if lb.number < x.lastBlock {
		// nats-server may have begun anew with block 1, for an empty stream or to replay the whole Raft log
		if last := x.blocks[len(x.blocks)-1]; last.msgs() > 0 && x.blocks[0].index <= lb.number {
			r.damage = append(r.damage, Damage{Block: x.lastBlock, Kind: MissingBlock, Seq: last.first,
				Why: "index.db names this as the last block, but its file is missing"})
		}
		return false
	}
	if lb.number != x.lastBlock || lb.tail != x.lastSum || x.blocks[len(x.blocks)-1].index != x.lastBlock {
		return false
	}
	complete := true
	for _, ib := range x.blocks {
		if x.needs(ib) && r.block(ib.index) == nil {
			complete = false
			r.damage = append(r.damage, Damage{Block: ib.index, Kind: MissingBlock, Seq: ib.first,
				Why: fmt.Sprintf("index.db counts %d messages in this block, but its file is missing", ib.msgs())})
		}
	}
	return complete
}

func (r *recovery) block(index uint32) *block {
	i := sort.Search(len(r.blocks), func(i int) bool { return r.blocks[i].number >= index })
	if i < len(r.blocks) && r.blocks[i].number == index {
		return r.blocks[i]
	}
	return nil
}

func (r *recovery) useIndex(x *indexState) {
	known := x.byNumber()
	for _, b := range r.blocks {
		ib, ok := known[b.number]
		if !ok { // nats-server ignores blocks that are not in a current index
			for i := range b.refs {
				b.refs[i].dead = true
			}
			b.damage = nil
			continue
		}
		b.useIndex(ib)
		r.msgs, r.bytes = r.msgs+b.msgs, r.bytes+b.bytes
	}
	r.first, r.last = x.first, x.last
}

// rebuild computes the totals from the blocks and applies the tombstones.
func (r *recovery) rebuild() {
	var tombs []uint64
	for _, b := range r.blocks {
		if !b.loadState() {
			tombs = append(tombs, b.tombs...)
		}
		if b.first == 0 {
			r.noteEmpty(b)
			continue
		}
		if r.msgs == 0 {
			r.first, r.last = 0, 0
		}
		if r.first == 0 || b.first < r.first && b.msgs > 0 {
			r.first = b.first
		}
		r.last = max(r.last, b.last)
		r.msgs, r.bytes = r.msgs+b.msgs, r.bytes+b.bytes
	}
	for _, seq := range tombs {
		if !r.falseTombstones.seqs[seq] {
			r.remove(seq)
		}
	}
}

// loadState sets the block's state from the N.idx of a release before 2.10 if that is current, else
// from the records.
func (b *block) loadState() (fromIndex bool) {
	x, sum, err := readBlockIndex(b.path, b.number)
	if err != nil {
		b.rebuild(indexBlock{})
		return false
	}
	if b.fileSize == 0 && x.msgs() == 0 || b.fileSize >= sumLen && bytes.Equal(sum[:], b.tail[:]) {
		b.useIndex(x)
		for i := range b.damage { // 2.9 writes N.idx late, so a crash leaves it without the last deletions
			b.damage[i].Crash = b.damage[i].Kind == Miscount
		}
		return true
	}
	b.rebuild(x) // nats-server uses the deletions even of an outdated N.idx
	return false
}

// noteEmpty records an empty file as damage, except for the last block: nats-server may just have
// created it.
func (r *recovery) noteEmpty(b *block) {
	if b != r.blocks[len(r.blocks)-1] && b.fileSize == 0 && len(b.damage) == 0 {
		b.damage = append(b.damage, Damage{Block: b.number, Kind: EmptyBlock, Why: "the block's file is empty"})
	}
}

// compareEnd records damage if an outdated index.db has a later last sequence than the blocks.
func (r *recovery) compareEnd(x *indexState) {
	if x.last <= r.last {
		return
	}
	r.damage = append(r.damage, Damage{Kind: BehindIndex, Seq: r.last + 1, Block: x.lastBlock,
		Why: fmt.Sprintf("index.db ends at sequence %d, the blocks end at %d", x.last, r.last)})
	if r.stream.Config.async() {
		return // the Raft log may have them, so nats-server continues where the blocks end
	}
	r.last = x.last
}

// remove applies a deletion, if the message is there.
func (r *recovery) remove(seq uint64) {
	b, i := r.lookup(seq)
	if b != nil && !b.refs[i].dead {
		r.drop(b, &b.refs[i])
	}
}

func (r *recovery) lookup(seq uint64) (*block, int) {
	n := sort.Search(len(r.full), func(i int) bool {
		recs := r.full[i].refs
		return recs[len(recs)-1].seq >= seq
	})
	if n == len(r.full) {
		return nil, 0
	}
	b := r.full[n]
	i := sort.Search(len(b.refs), func(i int) bool { return b.refs[i].seq >= seq })
	if b.refs[i].seq != seq {
		return nil, 0
	}
	return b, i
}

// dropOverlaps removes messages whose sequence is also in an earlier block. nats-server never
// writes blocks that overlap.
func (r *recovery) dropOverlaps() {
	var last uint64
	for _, b := range r.full {
		n := 0
		for i := range b.refs {
			p := &b.refs[i]
			if p.dead {
				continue
			}
			if p.seq <= last {
				r.drop(b, p)
				n++
			}
			last = max(last, p.seq)
		}
		if n > 0 {
			b.damage = append(b.damage, Damage{Block: b.number, Kind: Miscount,
				Why: fmt.Sprintf("%d messages have sequences that are also in an earlier block", n)})
		}
	}
}

func (r *recovery) drop(b *block, p *messageRef) {
	p.dead = true
	b.msgs, b.bytes = b.msgs-1, b.bytes-uint64(p.size)
	r.msgs, r.bytes = r.msgs-1, r.bytes-uint64(p.size)
}

// live calls f for every live message, oldest first, until it returns false.
func (r *recovery) live(f func(*block, *messageRef) bool) {
	for _, b := range r.blocks {
		for i := range b.refs {
			if p := &b.refs[i]; !p.dead && !f(b, p) {
				return
			}
		}
	}
}

// enforceLimits removes messages beyond the stream's limits, as recovery does. The server writes no
// tombstones for them, so after a SIGKILL they are still in the blocks.
func (r *recovery) enforceLimits() {
	c := r.stream.Config
	if c.Discard != "new" {
		r.live(func(b *block, p *messageRef) bool {
			over := c.MaxMsgs > 0 && r.msgs > uint64(c.MaxMsgs) || c.MaxBytes > 0 && r.bytes > uint64(c.MaxBytes)
			if over {
				r.drop(b, p)
			}
			return over
		})
	}
	r.enforceAge()
	if c.MaxMsgsPer > 0 {
		r.enforcePerSubject(uint64(c.MaxMsgsPer))
	}
	if c.FirstSeq > 0 && r.first < c.FirstSeq {
		r.live(func(b *block, p *messageRef) bool { r.drop(b, p); return true })
		r.last = max(r.last, c.FirstSeq-1)
	}
}

// enforceAge removes expired messages. All replicas are compared with the same time, because
// servers remove expired messages at different times.
func (r *recovery) enforceAge() {
	c, now := r.stream.Config, r.asOf.UnixNano()
	if c.MarkerTTL > 0 {
		return // the leader decides about expiry and writes delete markers
	}
	if c.MaxAge > 0 {
		r.live(func(b *block, p *messageRef) bool {
			old := p.ts <= now-int64(c.MaxAge)
			if old && r.ttls[p.seq] >= 0 {
				r.drop(b, p)
			}
			return old
		})
	}
	for seq, ttl := range r.ttls {
		b, i := r.lookup(seq)
		if ttl > 0 && b != nil && !b.refs[i].dead && b.refs[i].ts+ttl*int64(time.Second) <= now {
			r.drop(b, &b.refs[i])
		}
	}
}

func (r *recovery) enforcePerSubject(limit uint64) {
	count := make([]uint64, len(r.subjects))
	for i := len(r.blocks) - 1; i >= 0; i-- {
		b := r.blocks[i]
		for j := len(b.refs) - 1; j >= 0; j-- {
			p := &b.refs[j]
			if p.dead {
				continue
			}
			if count[p.subject]++; count[p.subject] > limit {
				r.drop(b, p)
			}
		}
	}
}

// applyMark opens a store of membershipd as that does: replaced messages count against no other limit.
func (r *recovery) applyMark(m mark.Mark) {
	if m == (mark.Mark{}) {
		return
	}
	r.live(func(b *block, p *messageRef) bool {
		gone := p.seq < m.FirstSeq && m.FirstSeq <= r.last+1
		if gone {
			r.drop(b, p)
		}
		return gone
	})
	if limit := r.stream.Config.MaxMsgsPer; limit > 0 {
		r.enforcePerSubject(uint64(limit))
	}
}

// setFirst sets the first sequence: that of the oldest live message, or the one after the last.
func (r *recovery) setFirst() {
	if r.msgs == 0 {
		if r.last > 0 || r.first > 0 {
			r.first = r.last + 1
		}
		return
	}
	r.live(func(_ *block, p *messageRef) bool { r.first = p.seq; return false })
}

// collectDamage sorts the damage of all blocks, and marks damage that a crash can explain.
func (r *recovery) collectDamage() {
	for i, b := range r.blocks {
		for _, d := range b.damage {
			if d.Kind == Torn && i != len(r.blocks)-1 {
				d.Kind = Checksum // a crash can only cut off the last block
			}
			d.Last = i == len(r.blocks)-1
			r.damage = append(r.damage, d)
		}
	}
	for i := range r.damage {
		d := &r.damage[i]
		d.Crash = d.Crash || d.Kind == Torn || d.Kind == BadIndex || d.Kind == BehindIndex && r.stream.Config.async()
	}
	sort.SliceStable(r.damage, func(i, j int) bool {
		a, b := r.damage[i], r.damage[j]
		return a.Block < b.Block || a.Block == b.Block && a.Offset < b.Offset
	})
}

// messageTTL reads the header Nats-TTL: seconds, -1 for never, 0 for none.
func messageTTL(header []byte) int64 {
	for line := range strings.SplitSeq(string(header), "\r\n") {
		v, ok := strings.CutPrefix(line, "Nats-TTL:")
		if !ok {
			continue
		}
		v = strings.TrimSpace(v)
		if strings.EqualFold(v, "never") {
			return -1
		}
		if d, err := time.ParseDuration(v); err == nil && d >= time.Second {
			return int64(d / time.Second)
		}
		if n, err := strconv.ParseInt(v, 10, 64); err == nil && n > 0 && n < int64(time.Hour) {
			return n
		}
		return 0
	}
	return 0
}
