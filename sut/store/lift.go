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

// ownSuffix ends the names of a stream's own metadata while its limits are lifted.
const ownSuffix = ".own"

// LiftLimits takes those limits out of a stopped stream's metadata by which nats-server would remove live
// messages when it opens the store. It returns false if there are none. [Stream.RestoreLimits] undoes it,
// and after a crash [FinishRepairs].
func (s Stream) LiftLimits() (bool, error) {
	c := s.Config
	// The server applies max_age to messages with the TTL never, too, and to whole blocks by their last record.
	// A replica may also have missed an edit that has raised it.
	age := c.MaxAge > 0 && c.MarkerTTL == 0 && (c.AllowMsgTTL || c.Replicas > 1 && s.mayExpire() || s.oldBlockEndsErased())
	// Without an index it counts replaced messages, which are still in the blocks.
	size := c.MaxMsgsPer > 0 && c.Discard != "new" && (c.MaxMsgs > 0 || c.MaxBytes > 0)
	if s.Err != nil || !age && (!size || s.indexIsCurrent()) {
		return false, nil //nolint:nilerr // the server does not open it by these metadata
	}
	var fields map[string]json.RawMessage
	key, errKey := s.metaKey().read()
	_, plain, err := s.metaContent()
	if err := errors.Join(errKey, err, json.Unmarshal(plain, &fields)); err != nil {
		return false, err
	}
	delete(fields, "max_msgs")
	delete(fields, "max_bytes")
	if age {
		delete(fields, "max_age")
	}
	plain, _ = json.Marshal(fields) // they were just decoded
	return true, s.shadowMeta(key.seal(plain))
}

// shadowMeta does not sync the new files: after a crash the own ones replace them.
func (s Stream) shadowMeta(content []byte) error {
	meta, sum := filepath.Join(s.Dir, metaFile), filepath.Join(s.Dir, metaSumFile)
	if err := errors.Join(os.Rename(meta, meta+ownSuffix), os.Rename(sum, sum+ownSuffix), syncDir(s.Dir)); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(meta, content, 0o600),
		os.WriteFile(sum, hex.AppendEncode(nil, checksum(s.Name, content)), 0o600))
}

// RestoreLimits puts the stream's own metadata back. The server must not have written any since.
func (s Stream) RestoreLimits() error {
	for _, name := range []string{metaFile, metaSumFile} {
		path := filepath.Join(s.Dir, name)
		if err := os.Rename(path+ownSuffix, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return syncDir(s.Dir)
}

func (s Stream) metaContent() (stored, plain []byte, err error) {
	if stored, err = readFile(filepath.Join(s.Dir, metaFile), maxMetaFile); err == nil {
		plain, err = s.metaKey().open(stored)
	}
	return stored, plain, err
}

// longestStart is the time until the server has opened all streams.
const longestStart = 10 * time.Minute

// mayExpire reports whether a message can reach max_age during a start. An outdated index errs towards yes.
func (s Stream) mayExpire() bool {
	oldest := s.Config.Created
	if x, err := s.readIndex(blockDir(s.Dir)); err == nil && x.msgs > 0 {
		oldest = time.Unix(0, x.firstTime)
	}
	return time.Since(oldest) > s.Config.MaxAge-longestStart
}

// oldBlockEndsErased reports whether the server would date an expiring block by an erased record, which has
// no time.
func (s Stream) oldBlockEndsErased() bool {
	if s.indexIsCurrent() {
		return false
	}
	files, _ := newRecovery(s, time.Time{}).files() // none after an error
	due := time.Now().Add(longestStart - s.Config.MaxAge).UnixNano()
	for _, f := range files {
		var last raw
		r := newRecovery(s, time.Time{})
		r.visit = func(x raw) {
			if x.seq&tombstoneBit == 0 {
				last = x
			}
		}
		if r.readBlock(f) != nil || last.ts > due {
			return false
		}
		if last.seq != 0 && last.ts == 0 {
			return true
		}
	}
	return false
}

func (s Stream) indexIsCurrent() bool {
	r := newRecovery(s, time.Time{})
	files, _ := r.files() // none after an error
	x, _ := r.readIndex() // likewise
	r.addStubs(files)
	return x != nil && r.current(x)
}
