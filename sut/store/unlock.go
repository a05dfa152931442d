package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
)

// keyCheckFile lies in store_dir, beside the store.
const keyCheckFile = "key-check.json"

// A keyCheck says which keys a store needs. A damaged key file looks like one of another key. It may be
// taken for damaged, and replaced, only by someone who has all of these.
type keyCheck struct {
	Samples   [][]byte `json:"samples"`   // for each key a key file that encrypts nothing
	Converted bool     `json:"converted"` // all files have the key and cipher of the only sample
}

// readKeyCheck returns one without samples if the file is missing or damaged.
func readKeyCheck(root string) (c keyCheck) {
	if b, err := readFile(filepath.Join(root, keyCheckFile), maxMetaFile); err != nil || json.Unmarshal(b, &c) != nil {
		return keyCheck{}
	}
	return c
}

func (c keyCheck) write(root string) error {
	b, _ := json.Marshal(c) // bytes and a boolean always can be
	return replaceFile(filepath.Join(root, keyCheckFile), b)
}

func (k Keys) sample() []byte { return k.wrap(newDataKey(k.AES), keyCheckFile) }

// passes reports whether these are all keys that the store needs.
func (k Keys) passes(c keyCheck) bool {
	return len(c.Samples) > 0 && !slices.ContainsFunc(c.Samples, func(b []byte) bool {
		_, err := k.unwrap(b, keyCheckFile)
		return err != nil
	})
}

// converted reports whether the store has nothing but Key and its cipher. It looks at one key file of each
// stream, because someone may have put an older copy there.
func (k Keys) converted(root string) bool {
	c := readKeyCheck(root)
	if !c.Converted || len(c.Samples) != 1 {
		return false
	}
	if d, err := k.unwrap(c.Samples[0], keyCheckFile); err != nil || d.previous || d.aes != k.AES {
		return false
	}
	all, err := k.all(root)
	return err == nil && !slices.ContainsFunc(all, func(s Stream) bool {
		d, _ := s.metaKey().read() // s.Err has the error
		return s.Err == nil && (!s.metaKey().suits(d) || d.previous)
	})
}

// all lists the Raft logs and the streams. A store that does not exist yet has none.
func (k Keys) all(root string) ([]Stream, error) {
	logs, err := k.RaftGroups(root)
	if errors.Is(err, ErrNoStore) {
		return nil, nil
	}
	streams, errStreams := k.Streams(root)
	return slices.Concat(logs, streams), errors.Join(err, errStreams)
}

// Check returns ErrEncrypted if a part of the store in a store_dir may need another key. Otherwise, what
// does not decrypt is damaged. It only reads.
func (k Keys) Check(root string) error {
	all, err := k.all(root)
	if err != nil {
		return err
	}
	complete := k.Key == "" || k.passes(readKeyCheck(root))
	for _, s := range all {
		if err := s.locked(); err != nil {
			return fmt.Errorf("%w: %s", err, s.Dir)
		}
		if complete {
			continue
		}
		for f := range s.keyFiles {
			if _, err := f.read(); errors.Is(err, errKeyUnfit) {
				return fmt.Errorf("%w with another key in part, or this file is damaged: %s", ErrEncrypted, f.path)
			}
		}
	}
	return nil
}

// Unlock is Check for someone who is about to write. Until [Keys.Convert] is through, the store then needs
// both keys.
func (k Keys) Unlock(root string) error {
	if err := k.Check(root); err != nil || k.Key == "" || k.converted(root) {
		return err
	}
	c := keyCheck{Samples: [][]byte{k.sample()}}
	if k.Previous != "" {
		c.Samples = append(c.Samples, Keys{Key: k.Previous}.sample())
	}
	return c.write(root)
}
