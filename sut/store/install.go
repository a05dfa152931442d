package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file replaces a key file of an encrypted JetStream store together with the files that it encrypts, in a way
// that survives a crash. A key file holds the data key of one block of messages (N.key for N.blk), or of a stream's or
// consumer's metadata (meta.key).
//
// These files cannot be renamed in one step, and a file is useless without its key. So the new files are first written
// and synced under a suffix, followed by the new key file, which is also the last to be renamed. A block's key file
// with the suffix thus shows that the new block is complete, and [Keys.FinishRepairs] finishes the renames after a
// crash. Metadata need a different rule, because nats-server stages them too; see staged.go.

// install replaces the key file with one for key, together with the files that it encrypts. The caller must have
// written and synced those files under their names plus suffix. After a crash, FinishRepairs leaves either all old
// files or all new ones.
func (f keyFile) install(key *dataKey, suffix string) error {
	// The names of the new files must be durable before the key file that declares them complete.
	if err := syncDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	if err := replaceFile(f.path+suffix, f.keys.wrap(key, f.label)); err != nil {
		return err
	}
	return finishInstall(f.path, suffix)
}

// filesEncryptedBy returns the paths of the files that must be replaced together with the key file at the path key.
func filesEncryptedBy(key string) []string {
	dir, name := filepath.Split(key)
	if name == metaKeyFile {
		return []string{dir + metaFile, dir + metaSumFile, dir + consumerFile}
	}
	return []string{strings.TrimSuffix(key, keySuffix) + blockSuffix}
}

// finishInstall renames the files with the suffix into place, the key file last. It skips files that were renamed
// before a crash.
func finishInstall(key, suffix string) error {
	for _, path := range filesEncryptedBy(key) {
		if err := os.Rename(path+suffix, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := syncDir(filepath.Dir(key)); err != nil {
		return err
	}
	return errors.Join(os.Rename(key+suffix, key), syncDir(filepath.Dir(key)))
}

// finishInstalls completes or undoes each interrupted change below dir: lifted limits, staged metadata, replaced
// blocks and purges. It skips directories that cannot be listed, which [Stream.Audit] reports.
func (k Keys) finishInstalls(dir string) error {
	// The trailing separator makes WalkDir follow dir if it is a symlink.
	return filepath.WalkDir(dir+string(filepath.Separator), func(path string, _ fs.DirEntry, _ error) error {
		name, suffix := filepath.Base(path), filepath.Ext(path)
		isStaged := suffix == newSuffix || suffix == stagedSuffix
		switch {
		case name == metaFile+originalSuffix, name == metaSumFile+originalSuffix: // limits lifted for a start (lift.go)
			return Stream{Dir: filepath.Dir(path)}.RestoreLimits()
		case isStaged && slices.Contains(metaNames, strings.TrimSuffix(name, suffix)):
			return k.stagingIn(filepath.Dir(path), suffix).finish()
		case strings.HasSuffix(path, keySuffix+newSuffix): // a block's key, written after the block was synced
			return finishInstall(strings.TrimSuffix(path, newSuffix), newSuffix)
		// nats-server prepares a purge in the directory newMsgsDir.
		case strings.HasSuffix(path, keySuffix) && filepath.Base(filepath.Dir(path)) == newMsgsDir:
			return undoHalfPurge(path)
		}
		return nil
	})
}

// undoHalfPurge cleans up after a purge that moved the key file of its new, empty block, but crashed before it moved
// the block (see [blockFile.halfPurged]). It removes both files. Otherwise the server would remove any block that a
// repair later writes under the same number.
func undoHalfPurge(key string) error {
	block := filesEncryptedBy(key)[0] // a block's key encrypts only that block
	if _, err := os.Lstat(block); !errors.Is(err, fs.ErrNotExist) || filepath.Base(key) == metaKeyFile {
		return nil //nolint:nilerr // the server completes this purge
	}
	msgs := filepath.Join(filepath.Dir(filepath.Dir(key)), msgsDir)
	if err := errors.Join(os.RemoveAll(filepath.Join(msgs, filepath.Base(block))), syncDir(msgs)); err != nil {
		return err
	}
	return errors.Join(os.Remove(key), syncDir(filepath.Dir(key)))
}

// replaceFile replaces a file atomically and durably. After a crash, it has either the old or the new content.
// The temporary file has a fixed name, so that repeated crashes do not pile up files in the store.
func replaceFile(path string, content []byte) error {
	if err := writeSynced(path+".tmp", content); err != nil {
		return err
	}
	return errors.Join(os.Rename(path+".tmp", path), syncDir(filepath.Dir(path)))
}
