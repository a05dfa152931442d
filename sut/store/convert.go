package store

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// This file encrypts an existing store, or changes its key or cipher. [Keys] describes the files involved.
//
// If only the configured key changes, the data keys stay, and only the key files are rewritten. Otherwise the files
// get a new data key. Their new content is written under a temporary suffix, and then installed together with the key
// file (see install.go), so that a crash never separates a file from its key.
//
// A keyFile is the location of one data key. Reading it gives a *dataKey, which is nil if the files are unencrypted; a
// nil key leaves data unchanged. In a stream's directory, meta.inf is the configuration, meta.sum its checksum,
// index.db a summary of the blocks, and o.dat a consumer's state. A file whose key file is damaged (isKeyDamage)
// cannot be decrypted, so it is skipped.

// MustConvert reports whether [Keys.Convert] would rewrite the store.
func (k Keys) MustConvert(root string) bool { return k.Key != "" && !k.converted(root) }

// Convert encrypts the stopped store in root with k.Key and the configured cipher. The store may be unencrypted, or
// use k.Previous or the other cipher. Files whose key file is damaged are left unchanged. Convert calls progress
// before each block, and returns at once if there is nothing to do. After a crash, call [Keys.FinishRepairs] and then
// Convert again.
//
// nats-server 2.15 can convert a store too, but it overwrites blocks in place and without an fsync, and it does not
// apply prev_key to Raft logs and consumers.
func (k Keys) Convert(ctx context.Context, root string, progress func(s Stream, block, blocks int)) error {
	if k.Key == "" || k.converted(root) {
		return nil
	}
	if err := k.Unlock(root); err != nil {
		return err
	}
	streams, err := k.logsAndStreams(root)
	if err != nil {
		return err
	}
	for _, s := range streams {
		if err := s.convert(ctx, progress); err != nil {
			return fmt.Errorf("encrypt %s: %w", s.Target(), err)
		}
	}
	// Record that the store now needs only k.Key; see unlock.go.
	return keyCheck{Samples: [][]byte{k.newSample()}, Converted: true}.write(root)
}

// convert converts the blocks, consumers, metadata and index of one stream or Raft log.
func (s Stream) convert(ctx context.Context, progress func(Stream, int, int)) error {
	blocks, err := blockFiles(blockDir(s.Dir))
	if err != nil {
		return err
	}
	for i, b := range blocks {
		progress(s, i+1, len(blocks))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err := s.convertBlock(b); err != nil {
			return err
		}
	}
	consumers, err := subdirs(filepath.Join(s.Dir, consumersDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, c := range consumers {
		if err := s.consumerKey(c).convertMeta(s.Name + "/" + c); err != nil {
			return err
		}
	}
	// Read index.db first, because convertMeta may replace the data key that encrypts it.
	index, errIndex := s.indexContent(blockDir(s.Dir))
	if err := s.metaKey().convertMeta(s.Name); err != nil {
		return err
	}
	if errIndex != nil {
		return nil //nolint:nilerr // the server can rebuild the index
	}
	key, err := s.metaKey().read()
	if err != nil {
		return err
	}
	index = key.seal(index)
	return replaceFile(filepath.Join(blockDir(s.Dir), indexFile), append(index, checksum(s.Name, index)...))
}

// usesWantedCipher reports whether d is a data key for the cipher that the server expects for f. If so, the files that
// d encrypts need not be rewritten.
func (f keyFile) usesWantedCipher(d *dataKey) bool { return d != nil && d.aes == f.keys.AES }

// rewrap rewrites the key file with the current key if it is still encrypted with the previous key.
func (f keyFile) rewrap(d *dataKey) error {
	if !d.previous {
		return nil
	}
	return replaceFile(f.path, f.keys.wrap(d, f.label))
}

func (s Stream) convertBlock(b blockFile) error {
	content, err := readFile(b.path, maxBlockFile)
	if err != nil {
		return err
	}
	f := s.blockKey(b)
	old, err := s.keyOf(b, content)
	switch {
	case isKeyDamage(err):
		return nil
	case err != nil:
		return err
	case f.usesWantedCipher(old):
		return f.rewrap(old)
	}
	key := f.newKey()
	old.crypt(content) // decrypts
	key.crypt(content) // encrypts
	if err := writeSynced(b.path+newSuffix, content); err != nil {
		return err
	}
	return f.install(key, newSuffix)
}

// convertMeta converts a meta.key, and the metadata and consumer state that it encrypts. name is the key of their
// checksum: the stream's name, or "STREAM/CONSUMER".
func (f keyFile) convertMeta(name string) error {
	old, err := f.read()
	switch {
	case isKeyDamage(err):
		return nil
	case err != nil:
		return err
	case f.usesWantedCipher(old):
		return f.rewrap(old)
	}
	files := map[string][]byte{}
	for _, path := range filesEncryptedBy(f.path) {
		b, err := readFile(path, maxConsumerFile)
		if err == nil {
			files[filepath.Base(path)] = b
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if old == nil && !json.Valid(files[metaFile]) {
		return nil // perhaps encrypted with a key file that is missing; do not encrypt it twice
	}
	key := f.newKey()
	reseal(files, name, old, key)
	for _, path := range filesEncryptedBy(f.path) {
		if b, ok := files[filepath.Base(path)]; ok {
			err = errors.Join(err, writeSynced(path+stagedSuffix, b))
		} else {
			err = errors.Join(err, os.RemoveAll(path+stagedSuffix)) // left by an interrupted conversion
		}
	}
	if err != nil {
		return err
	}
	return f.install(key, stagedSuffix)
}

// reseal re-encrypts meta.inf and o.dat in files, which maps file names to contents, and skips a file that does not
// decrypt. It updates meta.sum only if that was valid, so that a conversion does not hide damage.
func reseal(files map[string][]byte, name string, from, to *dataKey) {
	sum := func() string { return hex.EncodeToString(checksum(name, files[metaFile])) }
	sumWasValid := sum() == string(files[metaSumFile])
	for _, file := range []string{metaFile, consumerFile} {
		if plain, err := from.open(files[file]); err == nil && len(plain) > 0 {
			files[file] = to.seal(plain)
		}
	}
	if sumWasValid {
		files[metaSumFile] = []byte(sum())
	}
}
