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

// Convert brings a stopped store to Key and its cipher, from plain files, Previous or the other cipher.
// A new key replaces only the key files. Damage stays as it is. It calls progress before each block, and
// returns at once if there is nothing to do. After a crash, call [Keys.FinishRepairs] and then this again.
//
// nats-server 2.15 converts, too. But it overwrites blocks in place and without a sync, and it does not
// apply prev_key to Raft logs and consumers.
func (k Keys) Convert(ctx context.Context, root string, progress func(s Stream, block, blocks int)) error {
	if k.Key == "" || k.converted(root) {
		return nil
	}
	if err := k.Unlock(root); err != nil {
		return err
	}
	all, err := k.all(root)
	if err != nil {
		return err
	}
	for _, s := range all {
		if err := s.convert(ctx, progress); err != nil {
			return fmt.Errorf("encrypt %s: %w", s.Target(), err)
		}
	}
	return keyCheck{Samples: [][]byte{k.sample()}, Converted: true}.write(root)
}

func (s Stream) convert(ctx context.Context, progress func(Stream, int, int)) error {
	blocks, err := blockFiles(blockDir(s.Dir))
	if err != nil {
		return err
	}
	for i, b := range blocks {
		if progress(s, i+1, len(blocks)); ctx.Err() != nil {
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
	index, errIndex := s.indexContent(blockDir(s.Dir))
	if err := s.metaKey().convertMeta(s.Name); err != nil || errIndex != nil { // the server can make an index
		return err
	}
	key, err := s.metaKey().read()
	if err != nil {
		return err
	}
	index = key.seal(index)
	return replaceFile(filepath.Join(blockDir(s.Dir), indexFile), append(index, checksum(s.Name, index)...))
}

// suits reports whether files can keep their data key.
func (f keyFile) suits(d *dataKey) bool { return d != nil && d.aes == f.keys.AES }

// rotate encrypts a data key with the present key.
func (f keyFile) rotate(d *dataKey) error {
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
	case f.suits(old):
		return f.rotate(old)
	}
	key := f.fresh()
	old.crypt(content)
	key.crypt(content)
	if err := writeSynced(b.path+newSuffix, content); err != nil {
		return err
	}
	return f.install(key, newSuffix)
}

// convertMeta converts the files of a meta.key. name is that in their checksum.
func (f keyFile) convertMeta(name string) error {
	old, err := f.read()
	switch {
	case isKeyDamage(err):
		return nil
	case err != nil:
		return err
	case f.suits(old):
		return f.rotate(old)
	}
	files := map[string][]byte{}
	for _, path := range encryptedBy(f.path) {
		b, err := readFile(path, maxConsumerFile)
		if err == nil {
			files[filepath.Base(path)] = b
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if old == nil && !json.Valid(files[metaFile]) {
		return nil // its key file may be missing
	}
	key := f.fresh()
	reseal(files, name, old, key)
	for _, path := range encryptedBy(f.path) {
		if b, ok := files[filepath.Base(path)]; ok {
			err = errors.Join(err, writeSynced(path+stagedSuffix, b))
		} else {
			err = errors.Join(err, os.RemoveAll(path+stagedSuffix)) // of an interrupted attempt
		}
	}
	if err != nil {
		return err
	}
	return f.install(key, stagedSuffix)
}

// reseal changes the data key of files, by their names. A wrong checksum stays wrong.
func reseal(files map[string][]byte, name string, from, to *dataKey) {
	sum := func() string { return hex.EncodeToString(checksum(name, files[metaFile])) }
	whole := sum() == string(files[metaSumFile])
	for _, file := range []string{metaFile, consumerFile} {
		if plain, err := from.open(files[file]); err == nil && len(plain) > 0 {
			files[file] = to.seal(plain)
		}
	}
	if whole {
		files[metaSumFile] = []byte(sum())
	}
}
