package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// install replaces a key file together with the files that it encrypts. These are synced already, under
// names with the suffix. After a crash, FinishRepairs leaves all of them old or all new.
func (f keyFile) install(d *dataKey, suffix string) error {
	if err := syncDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	if err := replaceFile(f.path+suffix, f.keys.wrap(d, f.label)); err != nil {
		return err
	}
	return finishInstall(f.path, suffix)
}

// encryptedBy lists the files that change together with a key file.
func encryptedBy(key string) []string {
	dir, name := filepath.Split(key)
	if name == metaKeyFile {
		return []string{dir + metaFile, dir + metaSumFile, dir + consumerFile}
	}
	return []string{strings.TrimSuffix(key, keySuffix) + blockSuffix}
}

func finishInstall(key, suffix string) error {
	for _, path := range encryptedBy(key) {
		if err := os.Rename(path+suffix, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := syncDir(filepath.Dir(key)); err != nil {
		return err
	}
	return errors.Join(os.Rename(key+suffix, key), syncDir(filepath.Dir(key)))
}

// finishInstalls completes those that a crash has interrupted. The audit reports directories that cannot
// be listed.
func (k Keys) finishInstalls(dir string) error {
	return filepath.WalkDir(dir+string(filepath.Separator), func(path string, _ fs.DirEntry, _ error) error {
		switch name, suffix := filepath.Base(path), filepath.Ext(path); {
		case name == metaFile+originalSuffix, name == metaSumFile+originalSuffix:
			return Stream{Dir: filepath.Dir(path)}.RestoreLimits()
		case (suffix == newSuffix || suffix == stagedSuffix) && slices.Contains(metaNames, strings.TrimSuffix(name, suffix)):
			return k.stagingIn(filepath.Dir(path), suffix).finish()
		case strings.HasSuffix(path, keySuffix+newSuffix): // of a block, which is complete by then
			return finishInstall(strings.TrimSuffix(path, newSuffix), newSuffix)
		case strings.HasSuffix(path, keySuffix) && filepath.Base(filepath.Dir(path)) == newMsgsDir:
			return undoHalfPurge(path)
		}
		return nil
	})
}

// undoHalfPurge removes a block that is [blockFile.halfPurged], and its key. Else the server would remove
// the block that a repair writes under this number.
func undoHalfPurge(key string) error {
	block := encryptedBy(key)[0]
	if _, err := os.Lstat(block); !errors.Is(err, fs.ErrNotExist) || filepath.Base(key) == metaKeyFile {
		return nil //nolint:nilerr // the server completes this purge
	}
	msgs := filepath.Join(filepath.Dir(filepath.Dir(key)), msgsDir)
	if err := errors.Join(os.RemoveAll(filepath.Join(msgs, filepath.Base(block))), syncDir(msgs)); err != nil {
		return err
	}
	return errors.Join(os.Remove(key), syncDir(filepath.Dir(key)))
}

// replaceFile leaves the old content or the new one after a crash.
func replaceFile(path string, content []byte) error {
	if err := writeSynced(path+".tmp", content); err != nil {
		return err
	}
	return errors.Join(os.Rename(path+".tmp", path), syncDir(filepath.Dir(path)))
}
