package seam

import (
	"errors"
	"math"
	"reflect"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Opened is a stream in files that the starting server has just read. It has no consumers yet.
type Opened struct {
	srv                         *server.Server
	stream, store               unsafe.Pointer
	lock, configLock, storeLock *sync.RWMutex
	config                      *server.StreamConfig
	stored                      *server.FileStreamInfo
	files                       *server.FileStoreConfig
}

// FindOpened finds such a stream.
func FindOpened(srv *server.Server, account, name string) (Opened, error) {
	a, err := srv.LookupAccount(account)
	if err != nil {
		return Opened{}, err
	}
	stream, err := lookupStream(a, name)
	if err != nil {
		return Opened{}, err
	}
	var errs []error
	value := reflect.ValueOf(storeOf(stream))
	store, files := value.UnsafePointer(), structure{value.Type().Elem(), &errs}
	set := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("streams")
	return Opened{
		srv: srv, stream: stream, store: store,
		lock: find[sync.RWMutex](set, "mu").of(stream), configLock: find[sync.RWMutex](set, "cfgMu").of(stream),
		config: find[server.StreamConfig](set, "cfg").of(stream), storeLock: find[sync.RWMutex](files, "mu").of(store),
		stored: find[server.FileStreamInfo](files, "cfg").of(store),
		files:  find[server.FileStoreConfig](files, "fcfg").of(store),
	}, errors.Join(errs...)
}

// SetLimits gives limits to a stream that was opened without max_msgs and max_bytes, and applies them.
// Unlike an edit it writes no metadata and publishes no advisory.
func (o Opened) SetLimits(msgs, bytes int64, age time.Duration) error {
	o.lock.Lock()
	o.configLock.Lock()
	o.storeLock.Lock()
	for _, c := range []*server.StreamConfig{o.config, &o.stored.StreamConfig} {
		c.MaxMsgs, c.MaxBytes, c.MaxAge = msgs, bytes, age
	}
	o.storeLock.Unlock()
	o.configLock.Unlock()
	var tuned server.FileStoreConfig
	tuneBlockSize(o.stream, &tuned)
	o.lock.Unlock()
	reserveResources(jetStreamOf(o.srv), o.config)
	if age > 0 {
		expireStored(o.store)
	}
	o.storeLock.Lock()
	defer o.storeLock.Unlock()
	if tuned.BlockSize > 0 {
		o.files.BlockSize = tuned.BlockSize
	}
	return errors.Join(enforceMsgLimit(o.store), enforceBytesLimit(o.store))
}

// DateBlocks corrects the times by which the server finds messages, and the window for duplicates that it has
// filled by them.
func (o Opened) DateBlocks() (changed bool, err error) {
	blocks, err := blocksOf(storeOf(o.stream))
	if err != nil || !blocks.dateErasedEnds(storeOf(o.stream)) {
		return false, err
	}
	blocks.OrderTimes()
	return true, prepareReplay(o.stream, &server.StreamReplicatedState{LastSeq: math.MaxUint64}) // it cuts nothing off
}

// FinishRollup purges what the last message replaces, and the schedule that it ends. It leaves out a
// message from before the last edit: roll-ups may have been off then.
func (o Opened) FinishRollup(edited time.Time) (purged bool, err error) {
	var state, after server.StreamState
	storeOf(o.stream).FastState(&state)
	if !o.config.AllowRollup || o.config.DenyPurge || state.LastTime.Before(edited) {
		return false, nil
	}
	m, err := Read(storeOf(o.stream).LoadMsg(state.LastSeq, nil))
	if err != nil {
		return false, nil //nolint:nilerr // it was deleted
	}
	err = m.RollUp(storeOf(o.stream), *o.config)
	storeOf(o.stream).FastState(&after)
	return after.Msgs < state.Msgs, err
}

//go:linkname tuneBlockSize github.com/nats-io/nats-server/v2/server.(*stream).autoTuneFileStorageBlockSize
func tuneBlockSize(stream unsafe.Pointer, config *server.FileStoreConfig)

//go:linkname prepareReplay github.com/nats-io/nats-server/v2/server.(*stream).prepareForWALReplay
func prepareReplay(stream unsafe.Pointer, keep *server.StreamReplicatedState) error

//go:linkname reserveResources github.com/nats-io/nats-server/v2/server.(*jetStream).reserveStreamResources
func reserveResources(js unsafe.Pointer, config *server.StreamConfig)

//go:linkname expireStored github.com/nats-io/nats-server/v2/server.(*fileStore).expireMsgs
func expireStored(store unsafe.Pointer)

//go:linkname enforceMsgLimit github.com/nats-io/nats-server/v2/server.(*fileStore).enforceMsgLimit
func enforceMsgLimit(store unsafe.Pointer) error

//go:linkname enforceBytesLimit github.com/nats-io/nats-server/v2/server.(*fileStore).enforceBytesLimit
func enforceBytesLimit(store unsafe.Pointer) error
