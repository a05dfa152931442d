package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// This file tells a wrong encryption key from a damaged key file.
//
// Both fail to decrypt in the same way, but a repair replaces damaged files, and with a wrong key it would discard
// intact data. The store therefore has a key check file, with one sample for each key that may be in use. Only a
// caller whose keys decrypt every sample may treat a key file that does not decrypt as damaged.
//
// A key file holds a random data key, encrypted with the configured key; see [Keys]. A sample has the same format, so
// decrypting it (unwrap) proves that the caller has the key that encrypted it (wrap). Keys.Previous is the old key
// during a key rotation.

// keyCheckFile is the name of the key check file. It is in store_dir, next to the jetstream directory.
const keyCheckFile = "key-check.json"

// A keyCheck is the content of keyCheckFile. It records which keys the store needs.
type keyCheck struct {
	Samples   [][]byte `json:"samples"`   // for each key, the content of a key file with an unused data key
	Converted bool     `json:"converted"` // all files use the key and cipher of the only sample
}

// readKeyCheck reads the key check file in root. It returns the zero value if the file is missing or damaged.
func readKeyCheck(root string) (c keyCheck) {
	if b, err := readFile(filepath.Join(root, keyCheckFile), maxMetaFile); err != nil || json.Unmarshal(b, &c) != nil {
		return keyCheck{}
	}
	return c
}

func (c keyCheck) write(root string) error {
	b, _ := json.Marshal(c) // cannot fail for these types
	return replaceFile(filepath.Join(root, keyCheckFile), b)
}

// newSample returns a sample that only k.Key decrypts.
func (k Keys) newSample() []byte { return k.wrap(newDataKey(k.AES), keyCheckFile) }

// decryptsAllSamples reports whether c proves that k has every key that the store needs.
func (k Keys) decryptsAllSamples(c keyCheck) bool {
	return len(c.Samples) > 0 && !slices.ContainsFunc(c.Samples, func(b []byte) bool {
		_, err := k.unwrap(b, keyCheckFile)
		return err != nil
	})
}

// converted reports whether the whole store uses k.Key and the configured cipher. Besides the key check file, it
// checks each stream's meta.key, because someone may have copied an older stream directory into the store.
func (k Keys) converted(root string) bool {
	c := readKeyCheck(root)
	if !c.Converted || len(c.Samples) != 1 {
		return false
	}
	if d, err := k.unwrap(c.Samples[0], keyCheckFile); err != nil || d.previous || d.aes != k.AES {
		return false
	}
	all, err := k.logsAndStreams(root)
	return err == nil && !slices.ContainsFunc(all, func(s Stream) bool {
		d, _ := s.metaKey().read() // s.Err has the error
		if s.Err != nil {
			return false // unreadable metadata say nothing about the conversion
		}
		return !s.metaKey().usesWantedCipher(d) || d.previous
	})
}

// logsAndStreams returns the store's Raft logs and streams. A store that does not exist yet has none.
func (k Keys) logsAndStreams(root string) ([]Stream, error) {
	logs, err := k.RaftGroups(root)
	if errors.Is(err, ErrNoStore) {
		return nil, nil
	}
	streams, errStreams := k.Streams(root)
	return slices.Concat(logs, streams), errors.Join(err, errStreams)
}

// Check returns an error that wraps ErrEncrypted if any part of the store may need a key that k lacks. root is the
// server's store_dir. If Check returns nil, any file that does not decrypt is damaged. Check writes nothing.
func (k Keys) Check(root string) error {
	all, err := k.logsAndStreams(root)
	if err != nil {
		return err
	}
	haveAllKeys := k.Key == "" || k.decryptsAllSamples(readKeyCheck(root))
	for _, s := range all {
		if err := s.checkDecryptable(); err != nil {
			return fmt.Errorf("%w: %s", err, s.Dir)
		}
		if haveAllKeys {
			continue
		}
		for f := range s.keyFiles {
			if _, err := f.read(); errors.Is(err, errKeyMismatch) {
				return fmt.Errorf("%w with another key, at least in part, or this key file is damaged: %s", ErrEncrypted, f.path)
			}
		}
	}
	return nil
}

// Unlock calls [Keys.Check], and prepares the store for writing with k. Unless the store is already converted, it
// records that the store needs both k.Key and k.Previous, until [Keys.Convert] has finished.
func (k Keys) Unlock(root string) error {
	if err := k.Check(root); err != nil || k.Key == "" || k.converted(root) {
		return err
	}
	c := keyCheck{Samples: [][]byte{k.newSample()}}
	if k.Previous != "" {
		c.Samples = append(c.Samples, Keys{Key: k.Previous}.newSample())
	}
	return c.write(root)
}
