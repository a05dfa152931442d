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

// originalSuffix ends the names of a stream's original metadata files while its limits are lifted.
const originalSuffix = ".own"

// LiftLimits keeps nats-server from removing live messages when it opens a stopped stream. It takes the limits
// that would do so out of the stream's metadata, and returns false if there are none.
// [Stream.RestoreLimits] undoes it. After a crash, [FinishRepairs] does.
func (s Stream) LiftLimits() (bool, error) {
	if s.Err != nil {
		return false, nil //nolint:nilerr // the server does not open it by these metadata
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
	plain, _ = json.Marshal(fields) // they were just decoded
	return true, s.shadowMeta(key.seal(plain))
}

// mayExpireLiveMessages reports whether max_age can remove too much while the server opens the stream.
func (s Stream) mayExpireLiveMessages() bool {
	switch c := s.Config; {
	case c.MaxAge <= 0:
		return false
	case c.MarkerTTL != 0: // with delete markers, the server expires nothing at that time
		return false
	case c.AllowMsgTTL: // the server also expires messages with the TTL "never"
		return true
	case c.Replicas > 1 && s.mayReachMaxAge(): // this replica may have missed an edit that raised max_age
		return true
	}
	return s.oldBlockEndsErased()
}

// mayEvictLiveMessages reports whether max_msgs or max_bytes can remove too much while the server opens the stream.
// Without a current index, the server also counts the messages that max_msgs_per_subject has replaced.
func (s Stream) mayEvictLiveMessages() bool {
	c := s.Config
	evictsOldest := c.Discard != "new" && (c.MaxMsgs > 0 || c.MaxBytes > 0)
	return c.MaxMsgsPer > 0 && evictsOldest && !s.indexIsCurrent()
}

// shadowMeta moves the original metadata files aside, and writes content in their place. The new files need no
// sync, because the originals replace them after a crash.
func (s Stream) shadowMeta(content []byte) error {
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

// metaContent returns the metadata file as it is stored, and decrypted.
func (s Stream) metaContent() (stored, plain []byte, err error) {
	if stored, err = readFile(filepath.Join(s.Dir, metaFile), maxMetaFile); err == nil {
		plain, err = s.metaKey().open(stored)
	}
	return stored, plain, err
}

// longestStart is how long the server may need to open all streams.
const longestStart = 10 * time.Minute

// mayReachMaxAge reports whether a message can reach max_age during a start. An outdated index errs towards yes.
func (s Stream) mayReachMaxAge() bool {
	oldest := s.Config.Created
	if x, err := s.readIndex(blockDir(s.Dir)); err == nil && x.msgs > 0 {
		oldest = time.Unix(0, x.firstTime)
	}
	return time.Since(oldest) > s.Config.MaxAge-longestStart
}

// oldBlockEndsErased reports whether expiry would reach a block that ends with an erased record. Without a current
// index, the server dates a block by its last record. An erased one has no time, so the whole block would expire.
func (s Stream) oldBlockEndsErased() bool {
	if s.indexIsCurrent() {
		return false
	}
	files, _ := newRecovery(s, time.Time{}).files() // none after an error
	due := time.Now().Add(longestStart - s.Config.MaxAge).UnixNano()
	for _, f := range files {
		last, err := s.lastMessageRecord(f)
		if err != nil || last.ts > due { // expiry stops at this block
			return false
		}
		if erased := last.seq != 0 && last.ts == 0; erased {
			return true
		}
	}
	return false
}

// lastMessageRecord returns the last record of a block that is no tombstone, or the zero value.
func (s Stream) lastMessageRecord(f blockFile) (last raw, err error) {
	r := newRecovery(s, time.Time{})
	r.visit = func(x raw) {
		if x.seq&tombstoneBit == 0 {
			last = x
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
	r.addStubs(files)
	return r.current(index)
}
