package store

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/sut/internal/mark"
)

// This file finds damage in the state of a consumer with one replica. Such a consumer would skip or repeat messages,
// and has no peer that could show the difference. An encrypted state is authenticated by its cipher, and an unencrypted
// state ends with a checksum ([mark.AppendConsumerSum]).

// CorruptConsumers lists the consumers with one replica whose state or key is damaged, so that they have lost their
// position. A replicated consumer is left out, because a comparison with its peers repairs it.
func (s Stream) CorruptConsumers() []string {
	names, _ := subdirs(filepath.Join(s.Dir, consumersDir)) // there may be none
	undecryptable := s.undecryptable()
	return slices.DeleteFunc(names, func(name string) bool {
		corrupt := slices.Contains(undecryptable, name) || s.hasDamagedPlainState(name)
		return !corrupt || !s.isUnreplicatedConsumer(name)
	})
}

// DropCorruptStates moves the state files of the [Stream.CorruptConsumers] to aside. Call it after
// [Stream.DropUndecryptable]. The consumers keep their configuration, because an interest stream would remove the
// messages that wait for a missing consumer.
func (s Stream) DropCorruptStates(aside string) error {
	for _, name := range s.CorruptConsumers() {
		dir := filepath.Join(s.Dir, consumersDir, name)
		kept := filepath.Join(aside, consumersDir+"."+name)
		if err := os.MkdirAll(kept, 0o700); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(dir, consumerFile), filepath.Join(kept, consumerFile)); err != nil {
			return err
		}
		if err := errors.Join(syncDir(kept), syncDir(dir)); err != nil {
			return err
		}
	}
	return nil
}

// stateDamage has an entry for each of the [Stream.CorruptConsumers] that [Stream.consumerDamage] does not list.
func (s Stream) stateDamage() (all []Damage) {
	for _, name := range s.CorruptConsumers() {
		if !slices.Contains(s.undecryptable(), name) {
			all = append(all, Damage{Kind: Metadata, Why: "the state of the consumer " + name + " is damaged"})
		}
	}
	return all
}

// hasDamagedPlainState reports whether a consumer's state is unencrypted and damaged.
func (s Stream) hasDamagedPlainState(name string) bool {
	if key, err := s.consumerKey(name).read(); key != nil || err != nil {
		return false
	}
	b, err := readFile(filepath.Join(s.Dir, consumersDir, name, consumerFile), maxConsumerFile)
	if err != nil { // nothing was delivered yet, or the file is too large to check
		return false
	}
	if present, right := mark.CheckConsumerSum(b); present {
		return !right
	}
	// Either an earlier release wrote the state without a checksum, or the damage has hit the checksum too.
	state, err := decodeConsumerState(b)
	if err == nil {
		return state.trailingBytes > 0
	}
	// An intact state fails to decode if it has more than maxConsumerCount pending messages. With persist_mode async, the
	// server does not sync the state, so a torn file is no sign of a damaged disk, and the start just resets it.
	return len(b) < maxConsumerCount && s.Config.PersistMode != "async"
}

func (s Stream) isUnreplicatedConsumer(name string) bool {
	if s.Config.Replicas == 1 {
		return true
	}
	var config struct {
		Replicas int `json:"num_replicas"`
	}
	b, err := readFile(filepath.Join(s.Dir, consumersDir, name, metaFile), maxMetaFile)
	if err == nil {
		b, err = s.consumerKey(name).open(b)
	}
	return err == nil && json.Unmarshal(b, &config) == nil && config.Replicas == 1
}
