package store

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// This file recovers from a crash during a metadata update.
//
// The metadata of a stream, consumer or Raft log are several files that must change together: meta.inf, meta.sum,
// meta.key and a consumer's o.dat. A writer stages the new files under a suffix, and then renames them:
//
//	writer                     suffix    stages                   then
//	nats-server from 2.15.4    .new      key (if new), inf        writes sum; renames key, inf
//	this package               .staged   inf, sum, o.dat, key     renames in that order
//	its earlier releases       .new      inf, sum, o.dat, key     renames in that order
//
// Two protocols share a suffix, so the file names do not show whether an update was committed. The contents do. An
// update is committed as soon as a current file depends on a staged one: meta.sum matches the staged meta.inf, or
// meta.inf or o.dat is encrypted with the staged key. Such an update is completed, and any other is discarded.

// stagedSuffix ends the names of the metadata files that this package has written but not yet renamed.
const stagedSuffix = ".staged"

var metaNames = []string{
	metaFile,     // meta.inf, the configuration
	metaSumFile,  // meta.sum, its checksum
	consumerFile, // o.dat, a consumer's state
	metaKeyFile,  // meta.key, the data key in an encrypted store
}

// A stagedUpdate is an interrupted metadata update in one directory.
type stagedUpdate struct {
	key         keyFile // the current key file, not the staged one
	checksumKey string  // the key of the checksum: the directory's name, or "STREAM/CONSUMER"
	suffix      string
}

// stagingIn returns the update with the given suffix in dir, the directory of a stream, consumer or Raft log.
func (k Keys) stagingIn(dir, suffix string) stagedUpdate {
	// A stream is in ACCOUNT/streams/STREAM, and its consumers are in STREAM/obs/CONSUMER.
	grandparent := func(dir string) string { return filepath.Dir(filepath.Dir(dir)) }
	stream := func(dir string) Stream {
		return Stream{Account: filepath.Base(grandparent(dir)), Name: filepath.Base(dir), Dir: dir, keys: &k}
	}
	name := filepath.Base(dir)
	if filepath.Base(filepath.Dir(dir)) != consumersDir {
		return stagedUpdate{key: stream(dir).metaKey(), checksumKey: name, suffix: suffix}
	}
	s := stream(grandparent(dir))
	return stagedUpdate{key: s.consumerKey(name), checksumKey: s.Name + "/" + name, suffix: suffix}
}

func (c stagedUpdate) path(name string) string { return filepath.Join(filepath.Dir(c.key.path), name) }

// metaFiles maps the names of existing metadata files, without any suffix, to their contents.
type metaFiles map[string][]byte

func (m metaFiles) has(name string) bool { _, ok := m[name]; return ok }

// read returns the metadata files that exist with the given suffix. An empty suffix selects the current files.
func (c stagedUpdate) read(suffix string) (metaFiles, error) {
	files := metaFiles{}
	for _, name := range metaNames {
		b, err := readFile(c.path(name)+suffix, maxConsumerFile)
		if err == nil {
			files[name] = b
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return files, nil
}

// finish completes the update if it is committed, and discards it otherwise. The files are processed in such an order
// that, if finish itself is interrupted, the next call makes the same decision.
func (c stagedUpdate) finish() error {
	staged, errStaged := c.read(c.suffix)
	current, err := c.read("")
	if err := errors.Join(errStaged, err); err != nil {
		return err
	}
	sumNeedsStagedMeta := sumMatches(c.checksumKey, staged[metaFile], current[metaSumFile])
	committed := sumNeedsStagedMeta ||
		c.needsStagedKey(current[metaFile], staged) || c.needsStagedKey(current[consumerFile], staged)
	if !committed {
		return c.apply(staged, nil /* keep none */, metaKeyFile, metaFile, metaSumFile, consumerFile)
	}
	return c.complete(staged, current)
}

// complete renames the staged files of a committed update into place.
func (c stagedUpdate) complete(staged, current metaFiles) error {
	meta := current[metaFile]
	if staged.has(metaFile) {
		meta = staged[metaFile]
	}
	keep := map[string]bool{
		metaFile:    true,
		metaKeyFile: true,
		// These two may be left over from an abandoned change of the encryption key or cipher, so keep them only
		// if they belong to this update.
		metaSumFile:  sumMatches(c.checksumKey, meta, staged[metaSumFile]),
		consumerFile: c.needsStagedKey(staged[consumerFile], staged),
	}
	// Rename the key and meta.inf last, because the test for a committed update looks at their staged files.
	return c.apply(staged, keep, metaSumFile, consumerFile, metaKeyFile, metaFile)
}

// apply renames the staged files in keep into place and removes the others, in the given order. It syncs the directory
// after each file, so that the order holds across a power failure.
func (c stagedUpdate) apply(staged metaFiles, keep map[string]bool, order ...string) (err error) {
	for _, name := range order {
		path := c.path(name)
		switch {
		case !staged.has(name):
			continue
		case keep[name]:
			err = os.Rename(path+c.suffix, path)
		default:
			err = os.Remove(path + c.suffix)
		}
		if err := errors.Join(err, syncDir(filepath.Dir(path))); err != nil {
			return err
		}
	}
	return nil
}

// needsStagedKey reports whether content, a meta.inf or o.dat, is encrypted with the staged key.
func (c stagedUpdate) needsStagedKey(content []byte, staged metaFiles) bool {
	if !staged.has(metaKeyFile) || len(content) == 0 {
		return false
	}
	key, err := c.key.keys.unwrap(staged[metaKeyFile], c.key.label)
	if err == nil {
		_, err = key.open(content)
		return err == nil
	}
	// The staged key cannot be decrypted, for example because the store's keys were not given. Assume that any
	// encrypted content needs it, unless the key file is torn or the set of staged files is nats-server's.
	_, errState := decodeConsumer("", content)
	stagedByServer := staged.has(metaFile) && !staged.has(metaSumFile) && !staged.has(consumerFile)
	// Plain content is either JSON (meta.inf) or a consumer state that decodes (o.dat).
	encrypted := !json.Valid(content) && errState != nil
	return encrypted && !stagedByServer && !errors.Is(err, errKeyTorn)
}

// sumMatches reports whether sum is the correct content of meta.sum for the stored meta.inf content meta.
func sumMatches(checksumKey string, meta, sum []byte) bool {
	return len(meta) > 0 && hex.EncodeToString(checksum(checksumKey, meta)) == string(sum)
}

// readStagedMeta reads metadata that nats-server has committed but not yet renamed into place. It fails for
// uncommitted metadata, because meta.sum does not match them.
func (s Stream) readStagedMeta() (Config, error) {
	if _, err := os.Lstat(filepath.Join(s.Dir, metaFile+newSuffix)); err != nil {
		return Config{}, err
	}
	key := s.metaKey()
	if _, err := os.Lstat(key.path + newSuffix); err == nil {
		key.path += newSuffix
	}
	return s.readMeta(key, metaFile+newSuffix)
}
