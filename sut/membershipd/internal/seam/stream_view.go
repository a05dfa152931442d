package seam

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
	"github.com/nats-io/nats-server/v2/server/stree"
)

// This file records what a stream contains at one instant, for the snapshots that the daemon serves (package snapshot).
// An expression such as *blockDeleted.of(b) is a private field of the server (fields.go).

// psi is a placeholder for the server's type of the same name, an entry in a file store's subject index.
type psi opaque

var (
	filesSubjects = find[fileStore, *stree.SubjectTree[psi]]("psim")
	filesSources  = find[fileStore, map[string]*server.StreamSourceState]("sources")
	blockDeleted  = find[msgBlock, avl.SequenceSet]("dmap")

	memoryLock     = find[memStore, sync.RWMutex]("mu")
	memoryState    = find[memStore, server.StreamState]("state")
	memoryMessages = find[memStore, map[uint64]*server.StoreMsg]("msgs")
	memorySubjects = find[memStore, *stree.SubjectTree[server.SimpleState]]("fss")
	memorySources  = find[memStore, map[string]*server.StreamSourceState]("sources")
)

// A View describes a stream at one instant.
type View struct {
	Config server.StreamConfig
	State  server.StreamState
	// SourcePositions has, for each of Config.Sources, the origin sequence of the last message that the stream has
	// stored from that source. An entry is nil if the store does not know it.
	SourcePositions []*uint64
	// Messages has the messages of a memory store, in order. They share their contents with the store.
	Messages []Message
}

// A BlockView says which records of a block's file are messages of a [View]. The file may also contain messages that
// were removed before the View was taken, or appended afterwards.
type BlockView struct {
	Number uint32
	Path   string
	Msgs   uint64
	First  uint64 // the sequence of the first message
	IsLast bool   // the server appends to this block

	last    uint64
	deleted *avl.SequenceSet
}

// Has reports whether the record with this sequence belongs to the view.
func (b BlockView) Has(seq uint64) bool {
	return b.First <= seq && seq <= b.last && !b.deleted.Exists(seq)
}

// TakeView returns a View of the stream between two writes. For a file store, it calls pin with each block that has
// messages, in order. The block's file is complete and cannot change while pin runs. The stream's writers wait for
// TakeView, so pin must be quick, and must not call the server.
func (m Machine) TakeView(pin func(BlockView) error) (View, error) {
	view, err := m.readBetweenWrites(pin)
	slices.SortFunc(view.Messages, func(a, b Message) int { return cmp.Compare(a.Seq, b.Seq) })
	return view, err
}

func (m Machine) readBetweenWrites(pin func(BlockView) error) (View, error) {
	// A group commit holds the write lock until its messages are synced.
	m.WriteLock().RLock()
	defer m.WriteLock().RUnlock()
	// The store's lock alone would not do: the server releases it between the messages of an atomic batch, and between
	// a message and the removal of those that it replaces.
	m.IsolationLock().RLock()
	defer m.IsolationLock().RUnlock()

	store, view := m.Store(), View{Config: m.Config()}
	store.FastState(&view.State) // for the number of consumers
	if store.Type() == server.FileStorage {
		err := view.readFileStore(pointerIn[fileStore](store), pin)
		return view, err
	}
	err := view.readMemoryStore(pointerIn[memStore](store))
	return view, err
}

func (v *View) readFileStore(store *fileStore, pin func(BlockView) error) error {
	filesLock.of(store).Lock()
	defer filesLock.of(store).Unlock()
	if filesClosed.of(store).Load() {
		return server.ErrStoreClosed
	}
	if err := *filesWriteErr.of(store); err != nil {
		return err // the state may count messages that are not on disk
	}
	if err := flushLastBlock(store); err != nil {
		return err
	}
	v.setState(filesState.of(store), (*filesSubjects.of(store)).Size(), *filesSources.of(store))
	blocks := *filesBlocks.of(store)
	for i, block := range blocks {
		if err := pinBlock(block, i == len(blocks)-1, pin); err != nil {
			return err
		}
	}
	return nil
}

func pinBlock(block *msgBlock, isLast bool, pin func(BlockView) error) error {
	// Compression replaces the file under the block's lock alone.
	blockLock.of(block).RLock()
	defer blockLock.of(block).RUnlock()
	if *blockMsgs.of(block) == 0 {
		return nil
	}
	return pin(BlockView{
		Number: *blockNumber.of(block), Path: *blockPath.of(block), Msgs: *blockMsgs.of(block), IsLast: isLast,
		First: atomic.LoadUint64(blockFirst.of(block)), last: atomic.LoadUint64(blockLast.of(block)),
		deleted: blockDeleted.of(block).Clone(),
	})
}

func (v *View) readMemoryStore(store *memStore) error {
	memoryLock.of(store).RLock()
	defer memoryLock.of(store).RUnlock()
	messages := *memoryMessages.of(store)
	if messages == nil {
		return server.ErrStoreClosed
	}
	v.setState(memoryState.of(store), (*memorySubjects.of(store)).Size(), *memorySources.of(store))
	v.Messages = make([]Message, 0, len(messages))
	for _, stored := range messages {
		// Copy the struct, because an erasing delete overwrites its fields. It does not touch the bytes behind them.
		message, _ := Read(stored, nil)
		v.Messages = append(v.Messages, *message)
	}
	return nil
}

// setState fills in State as the store's FastState would, and SourcePositions. The caller must hold the store's lock.
func (v *View) setState(state *server.StreamState, subjects int, sources map[string]*server.StreamSourceState) {
	v.State = server.StreamState{
		Msgs: state.Msgs, Bytes: state.Bytes, FirstSeq: state.FirstSeq, FirstTime: state.FirstTime,
		LastSeq: state.LastSeq, LastTime: state.LastTime, NumSubjects: subjects, Consumers: v.State.Consumers,
	}
	if state.LastSeq > state.FirstSeq {
		v.State.NumDeleted = max(0, int(state.LastSeq-state.FirstSeq+1-state.Msgs)) //nolint:gosec // as in the server
	}
	v.SourcePositions = make([]*uint64, len(v.Config.Sources))
	for i, source := range v.Config.Sources {
		// The store also has 0 for a position that it could not recover, such as that of an empty stream after a
		// restore. So 0 is certain only if the stream has never stored anything.
		if stored := sources[*sourceKey.of(source)]; stored != nil && (stored.Seq > 0 || state.LastSeq == 0) {
			v.SourcePositions[i] = new(stored.Seq)
		}
	}
}

// BlockPaths returns the paths of the stream's block files. It returns nil for a memory store.
func (m Machine) BlockPaths() (paths []string) {
	list := m.Blocks()
	if list == nil {
		return nil
	}
	filesLock.of(list.store).RLock()
	defer filesLock.of(list.store).RUnlock()
	for _, block := range *filesBlocks.of(list.store) {
		paths = append(paths, blockPath.readLocked(blockLock, block))
	}
	return paths
}
