package store

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// This file keeps nats-server from deleting live messages while it opens a stream.
//
// The server enforces a stream's limits during recovery, and in some cases removes too much; mayExpireLiveMessages and
// mayEvictLiveMessages list them. In those cases, meta.inf is temporarily replaced with a copy that lacks the limits.
// The original files are kept next to it, so they can be restored even after a crash.
//
// meta.inf is a stream's configuration, and meta.sum its checksum. index.db is the server's summary of the blocks
// (message files); after a crash it may be outdated, and the server then reads the blocks instead. The type recovery
// (recover.go) imitates that procedure.

// originalSuffix ends the names of a stream's original metadata files while its limits are lifted.
const originalSuffix = ".own"

// LiftLimits keeps nats-server from removing live messages when it opens a stopped stream. If the stream is at risk,
// LiftLimits removes max_msgs, max_bytes and, if necessary, max_age from its metadata, and returns true.
// [Stream.RestoreLimits] undoes the change; after a crash, [Keys.FinishRepairs] does.
func (s Stream) LiftLimits() (bool, error) {
	if s.Err != nil {
		return false, nil //nolint:nilerr // the server will not use unreadable metadata either
	}
	liftAge := s.mayExpireLiveMessages()
	if !liftAge && !s.mayEvictLiveMessages() {
		return false, nil
	}
	var fields map[string]json.RawMessage
	key, errKey := s.metaKey().read()
	_, plain, err := s.metaContent()
	if err := errors.Join(errKey, err, json.Unmarshal(plain, &fields)); err != nil {
		return false, err
	}
	delete(fields, "max_msgs")
	delete(fields, "max_bytes")
	if liftAge {
		delete(fields, "max_age")
	}
	plain, _ = json.Marshal(fields)                // they were just decoded
	return true, s.substituteMeta(key.seal(plain)) // seal encrypts if the store is encrypted
}

// mayExpireLiveMessages reports whether max_age can remove too much while the server opens the stream, in
// fileStore.expireMsgsOnRecover.
func (s Stream) mayExpireLiveMessages() bool {
	switch c := s.Config; {
	case c.MaxAge <= 0:
		return false
	case c.MarkerTTL != 0: // with delete markers, the server expires nothing at that time
		return false
	case c.AllowMsgTTL: // the server also expires messages with the TTL "never"
		return true
	case c.Replicas > 1 && s.mayReachMaxAge(): // this replica may have missed an update that raised max_age
		return true
	}
	return s.oldBlockEndsErased()
}

// mayEvictLiveMessages reports whether max_msgs or max_bytes can remove too much while the server opens the stream.
// Without a current index, the server also counts the messages that max_msgs_per_subject has replaced, because it calls
// enforceMsgLimit and enforceBytesLimit before enforceMsgPerSubjectLimit.
func (s Stream) mayEvictLiveMessages() bool {
	c := s.Config
	evictsOldest := c.Discard != "new" && (c.MaxMsgs > 0 || c.MaxBytes > 0)
	return c.MaxMsgsPer > 0 && evictsOldest && !s.indexIsCurrent()
}

// substituteMeta moves the original metadata files aside, and writes content in their place. The new files need no
// sync, because the originals replace them after a crash.
func (s Stream) substituteMeta(content []byte) error {
	meta, sum := filepath.Join(s.Dir, metaFile), filepath.Join(s.Dir, metaSumFile)
	err := errors.Join(os.Rename(meta, meta+originalSuffix), os.Rename(sum, sum+originalSuffix), syncDir(s.Dir))
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(meta, content, 0o600),
		os.WriteFile(sum, hex.AppendEncode(nil, checksum(s.Name, content)), 0o600))
}

// RestoreLimits puts the stream's original metadata back. The server must not have written any since.
func (s Stream) RestoreLimits() error {
	for _, name := range []string{metaFile, metaSumFile} {
		path := filepath.Join(s.Dir, name)
		if err := os.Rename(path+originalSuffix, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return syncDir(s.Dir)
}

// metaContent returns the content of meta.inf both as it is stored and decrypted.
func (s Stream) metaContent() (stored, plain []byte, err error) {
	if stored, err = readFile(filepath.Join(s.Dir, metaFile), maxMetaFile); err == nil {
		plain, err = s.metaKey().open(stored)
	}
	return stored, plain, err
}

// maxStartupTime is a generous estimate of how long the server needs to open all streams.
const maxStartupTime = 10 * time.Minute

// mayReachMaxAge reports whether the oldest message may reach max_age before the server has started. An outdated or
// missing index makes that message seem older, so any mistake is a false positive.
func (s Stream) mayReachMaxAge() bool {
	oldest := s.Config.Created
	if index, err := s.readIndex(blockDir(s.Dir)); err == nil && index.msgs > 0 {
		oldest = time.Unix(0, index.firstTime)
	}
	return time.Since(oldest) > s.Config.MaxAge-maxStartupTime
}

// oldBlockEndsErased reports whether expiry would reach a block that ends with an erased record, the placeholder of a
// securely deleted message. Without a current index, the server takes a block's age from its last record. An erased
// record has no timestamp, so the whole block would expire.
func (s Stream) oldBlockEndsErased() bool {
	if s.indexIsCurrent() {
		return false
	}
	files, _ := newRecovery(s, time.Time{}).files() // none after an error
	// Messages with a timestamp up to this one may have expired by the time the server has started.
	expiryCutoff := time.Now().Add(maxStartupTime - s.Config.MaxAge).UnixNano()
	for _, f := range files {
		last, err := s.lastMessageRecord(f)
		if err != nil || last.ts > expiryCutoff { // expiry stops at this block
			return false
		}
		if erased := last.seq != 0 && last.ts == 0; erased {
			return true
		}
	}
	return false
}

// lastMessageRecord returns the block's last record that is not a tombstone (a deletion record), or the zero value.
func (s Stream) lastMessageRecord(f blockFile) (last rawRecord, err error) {
	r := newRecovery(s, time.Time{})
	r.visit = func(record rawRecord) {
		if !record.isTombstone() {
			last = record
		}
	}
	err = r.readBlock(f)
	return last, err
}

// indexIsCurrent reports whether the server would trust index.db, and so need not read the blocks.
func (s Stream) indexIsCurrent() bool {
	r := newRecovery(s, time.Time{})
	files, _ := r.files()     // none after an error
	index, _ := r.readIndex() // likewise
	if index == nil {
		return false
	}
	r.addUnreadBlocks(files)
	return r.indexMatchesBlocks(index)
}
