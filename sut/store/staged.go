package store

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// The metadata of a stream, consumer or Raft log are several files that must change together. A writer stages them
// under a suffix, and then renames them:
//
//	writer                     suffix    stages                   then
//	nats-server from 2.15.4    .new      key (if new), inf        writes sum; renames key, inf
//	this package               .staged   inf, sum, o.dat, key     renames in that order
//	its earlier releases       .new      the same                 the same
//
// So names do not tell whether a change is committed. Contents do: it is as soon as a file in place needs a staged one.
const stagedSuffix = ".staged"

var metaNames = []string{metaFile, metaSumFile, consumerFile, metaKeyFile}

// staging is a change of the metadata in one directory, which a crash has interrupted.
type staging struct {
	key    keyFile // in place
	owner  string  // the name in the checksum
	suffix string
}

// stagingIn takes the directory of a stream, consumer or Raft log.
func (k Keys) stagingIn(dir, suffix string) staging {
	above := func(dir string) string { return filepath.Dir(filepath.Dir(dir)) }
	stream := func(dir string) Stream {
		return Stream{Account: filepath.Base(above(dir)), Name: filepath.Base(dir), Dir: dir, keys: &k}
	}
	name := filepath.Base(dir)
	if filepath.Base(filepath.Dir(dir)) != consumersDir {
		return staging{stream(dir).metaKey(), name, suffix}
	}
	s := stream(above(dir))
	return staging{s.consumerKey(name), s.Name + "/" + name, suffix}
}

func (c staging) path(name string) string { return filepath.Join(filepath.Dir(c.key.path), name) }

// metaFiles has the contents of the files that exist, by their names without a suffix.
type metaFiles map[string][]byte

func (m metaFiles) has(name string) bool { _, ok := m[name]; return ok }

func (c staging) read(suffix string) (metaFiles, error) {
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

// finish completes a committed change, and discards any other. After a crash, the next call decides the same way.
func (c staging) finish() error {
	staged, errStaged := c.read(c.suffix)
	placed, err := c.read("")
	if err := errors.Join(errStaged, err); err != nil {
		return err
	}
	committed := sumMatches(c.owner, staged[metaFile], placed[metaSumFile]) ||
		c.needsKey(placed[metaFile], staged) || c.needsKey(placed[consumerFile], staged)
	if !committed {
		return c.apply(staged, nil, metaKeyFile, metaFile, metaSumFile, consumerFile)
	}
	meta := placed[metaFile]
	if staged.has(metaFile) {
		meta = staged[metaFile]
	}
	fits := map[string]bool{metaFile: true, metaKeyFile: true, // an abandoned conversion may have left the others
		metaSumFile: sumMatches(c.owner, meta, staged[metaSumFile]), consumerFile: c.needsKey(staged[consumerFile], staged)}
	return c.apply(staged, fits, metaSumFile, consumerFile, metaKeyFile, metaFile)
}

// apply renames the staged files that it keeps, and removes the others.
func (c staging) apply(staged metaFiles, keep map[string]bool, order ...string) (err error) {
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

// needsKey reports whether a meta.inf or o.dat is encrypted with the staged key.
func (c staging) needsKey(content []byte, staged metaFiles) bool {
	if !staged.has(metaKeyFile) || len(content) == 0 {
		return false
	}
	key, err := c.key.keys.unwrap(staged[metaKeyFile], c.key.label)
	if err == nil {
		_, err = key.open(content)
		return err == nil
	}
	// Without the store's keys, any encrypted content counts, unless the staged files are those of the server.
	_, errState := decodeConsumer("", content)
	ofServer := staged.has(metaFile) && !staged.has(metaSumFile) && !staged.has(consumerFile)
	return !errors.Is(err, errKeyTorn) && !ofServer && !json.Valid(content) && errState != nil
}

func sumMatches(owner string, meta, sum []byte) bool {
	return len(meta) > 0 && hex.EncodeToString(checksum(owner, meta)) == string(sum)
}

// readStagedMeta reads metadata that nats-server has committed, and not yet renamed.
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
