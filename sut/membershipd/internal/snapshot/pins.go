package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/store"
)

// This file keeps the messages of a view readable while the stream goes on changing.
//
// A file store keeps its messages in files called blocks. To compact or compress a block, or to erase a message in it,
// nats-server writes a new file and renames it over the old one. So a hard link, a "pin", preserves the old content
// without copying it. The server changes a file in place in only two ways. It appends to the last block, which leaves
// the view's records alone. And it truncates a block when it rolls a replica back, which [pinnedBlock.checkUnchanged]
// detects.
//
// A pin keeps the space of a replaced file in use. So each pin is removed once its block has been read, and all pins
// are removed if the disk runs low. A block without a pin is read from the stream's own file, and the snapshot fails
// only if the server has replaced that file. A stream on a full disk, or on a file system without hard links, can
// therefore still be backed up while it is not being rewritten.

// pinsDir is relative to an account's directory. nats-server deletes it at startup, so no pin survives a crash.
const pinsDir = "__snapshots__"

const diskCheckInterval = 100 * time.Millisecond

// checksumSize is the size of the checksum at the end of a record.
const checksumSize = 8

// pins holds the blocks of one view.
type pins struct {
	stream seam.Machine
	dir    string
	reader *store.BlockReader
	log    *slog.Logger
	blocks []pinnedBlock

	mu       sync.Mutex // keeps the pins from being removed while a block is being loaded
	unpinned error      // why some blocks have no pin, or nil
}

type pinnedBlock struct {
	seam.BlockView

	file fs.FileInfo // at the time of the view
	tail []byte      // the file's last bytes at that time, if the server appends to it
}

func newPins(stream seam.Machine, accountDir string, reader *store.BlockReader, log *slog.Logger) *pins {
	return &pins{stream: stream, dir: filepath.Join(accountDir, pinsDir, nuid.Next()), reader: reader, log: log}
}

// takeView takes a view of the stream, and pins its blocks.
func (p *pins) takeView() (seam.View, error) {
	// Creating a link takes much longer than checking it. So create the links in advance, and while the writers wait,
	// redo only those whose blocks have changed in between.
	early := map[string]bool{}
	if paths := p.stream.BlockPaths(); len(paths) > 0 {
		p.unpinned = os.MkdirAll(p.dir, durable.DirMode)
		for _, path := range paths {
			early[path] = p.link(path) == nil
		}
	}
	view, err := p.stream.TakeView(func(block seam.BlockView) error {
		delete(early, block.Path)
		return p.add(block)
	})
	if err != nil {
		return view, err
	}
	for path := range early { // blocks that have no messages
		p.unlink(path)
	}
	// Opening a block can wait for package repair to verify it, which needs the store's lock, so it cannot be done
	// during TakeView. It is still in time, because the server rolls back no replica that is the leader.
	if n := len(p.blocks); n > 0 && p.blocks[n-1].IsLast {
		last := &p.blocks[n-1]
		last.tail, err = last.readTail(p.pathOf(last))
	}
	return view, err
}

// add pins a block of the view. The stream's writers are waiting.
func (p *pins) add(view seam.BlockView) error {
	file, err := os.Stat(view.Path)
	if err != nil {
		return err
	}
	if !isFile(p.pinOf(view.Path), file) {
		p.unlink(view.Path)
		if err := p.link(view.Path); err != nil {
			p.unpinned = err
		}
	}
	p.blocks = append(p.blocks, pinnedBlock{BlockView: view, file: file})
	return nil
}

func isFile(path string, file fs.FileInfo) bool {
	found, err := os.Stat(path)
	return err == nil && os.SameFile(found, file)
}

func (p *pins) pinOf(path string) string { return filepath.Join(p.dir, filepath.Base(path)) }

// link pins a block and its encryption key. The key comes first, so that no pinned block lacks its key.
func (p *pins) link(block string) error {
	key := store.BlockKeyPath(block)
	if err := os.Link(key, p.pinOf(key)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Link(block, p.pinOf(block))
}

// unlink removes the pins of a block and its key, if there are any. release reports a pin that cannot be removed.
func (p *pins) unlink(block string) {
	_ = os.Remove(p.pinOf(block))
	_ = os.Remove(p.pinOf(store.BlockKeyPath(block)))
}

// pathOf returns the block's pin, or the stream's own file if the block has no pin.
func (p *pins) pathOf(b *pinnedBlock) string {
	if pin := p.pinOf(b.Path); isFile(pin, b.file) {
		return pin
	}
	return b.Path
}

// readMessages calls visit with each message in the view's blocks, in order.
func (p *pins) readMessages(visit func(store.Message) error) error {
	for i := range p.blocks {
		block := &p.blocks[i]
		if err := p.load(block); err != nil {
			p.provokeRepair(block)
			return fmt.Errorf("cannot read block %d: %w", block.Number, err)
		}
		var found uint64
		err := p.reader.Messages(func(m store.Message) error {
			if !block.Has(m.Seq) {
				return nil
			}
			found++
			return visit(m)
		})
		if err != nil {
			return err
		}
		if found < block.Msgs {
			p.provokeRepair(block)
			return fmt.Errorf("block %d is damaged: the checksum is correct for only %d of its %s",
				block.Number, found, english.Plural(int(block.Msgs), "message", ""))
		}
	}
	return nil
}

// provokeRepair makes the server read a block that may be damaged. Package repair verifies what the server reads, so
// the node repairs the block now. Otherwise every backup would fail until the scrub reached the block.
func (p *pins) provokeRepair(block *pinnedBlock) {
	const isWildcard = true
	_, _, _ = p.stream.Store().LoadNextMsg(">", isWildcard, block.First, nil)
}

// load reads a block into p.reader, and removes its pin.
func (p *pins) load(block *pinnedBlock) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.unlink(block.Path)
	path := p.pathOf(block)
	err := p.reader.Load(block.Number, path)
	if err == nil {
		err = block.checkUnchanged(path)
	}
	if err != nil && path == block.Path && p.unpinned != nil {
		return fmt.Errorf("%w; it could not be preserved: %w", err, p.unpinned)
	}
	return err
}

// checkUnchanged returns an error unless the file at path still has the records that the block had in the view.
// Counting them is not enough, because other messages can take the sequences of truncated ones.
func (b *pinnedBlock) checkUnchanged(path string) error {
	now, err := os.Stat(path)
	if err != nil {
		return err
	}
	unchanged := now.Size() == b.file.Size() && now.ModTime().Equal(b.file.ModTime())
	if b.IsLast {
		// The file may have grown. Its former tail is a checksum that covers a message's sequence, time and content.
		tail, err := b.readTail(path)
		unchanged = err == nil && bytes.Equal(tail, b.tail)
	}
	if !unchanged || !os.SameFile(now, b.file) {
		return errors.New("the block was rewritten during the snapshot")
	}
	return nil
}

// readTail reads the bytes with which the block's file ended in the view.
func (b *pinnedBlock) readTail(path string) ([]byte, error) {
	f, err := os.Open(path) //nolint:gosec // the server's own path, or a pin
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // opened for reading
	tail := make([]byte, checksumSize)
	if _, err := f.ReadAt(tail, b.file.Size()-checksumSize); err != nil {
		return nil, fmt.Errorf("read the end of block %d: %w", b.Number, err)
	}
	return tail, nil
}

// watchDisk removes all pins as soon as the disk runs low, before the node would have to refuse writes. It watches
// until stop is called.
func (p *pins) watchDisk(ctx context.Context, volume func() space.Volume) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for volume().Ample() {
			if !tick.Wait(ctx, diskCheckInterval) {
				return
			}
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.unpinned = errors.New("the disk is short of space; delete data, or enlarge the disk")
		p.release()
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}

// release removes all remaining pins.
func (p *pins) release() {
	if err := os.RemoveAll(p.dir); err != nil {
		p.log.Warn("cannot remove the files of a snapshot; the next start removes them", "error", err)
	}
}
