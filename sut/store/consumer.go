package store

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// The files of a consumer.
const (
	consumersDir     = "obs" // below a stream
	consumerFile     = "o.dat"
	consumerMagic    = 22
	consumerVersion  = 2 // since nats-server 2.1
	consumerHeader   = 2
	maxConsumerFile  = 64 << 20
	maxConsumerCount = 1 << 22
)

// ErrConsumer means that the state of a consumer cannot be read.
var ErrConsumer = errors.New("the consumer's state is not readable")

// Consumer is the state of one durable consumer in a node's files.
type Consumer struct {
	Name      string
	Delivered uint64   // the last stream sequence that was delivered
	AckFloor  uint64   // everything up to this stream sequence is acknowledged
	Pending   []uint64 // stream sequences that were delivered and not acknowledged, in order
	Stays     bool     // the server keeps it while no client uses it
	Err       error    // of reading the state; if set, only Name and Stays are valid

	Redelivered []uint64 // stream sequences that have a redelivery count, in order
}

// Consumers returns the consumers with a state in the stream's files, in order of name. Consumers
// in memory have none.
func (s Stream) Consumers() ([]Consumer, error) {
	dir := filepath.Join(s.Dir, consumersDir)
	names, err := subdirs(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list the consumers of %s: %w", s.Target(), err)
	}
	var all []Consumer
	for _, n := range names {
		b, err := readFile(filepath.Join(dir, n, consumerFile), maxConsumerFile)
		if errors.Is(err, os.ErrNotExist) {
			continue // nothing was delivered yet
		}
		c := Consumer{Name: n}
		if err == nil {
			c, err = s.openConsumer(n, b)
		}
		if err != nil {
			c = Consumer{Name: n, Err: err}
		}
		c.Stays = stays(s.consumerKey(n), filepath.Join(dir, n, metaFile))
		all = append(all, c)
	}
	return all, nil
}

// HasConsumerState reports whether the named consumer has a state file, without reading that file.
func (s Stream) HasConsumerState(name string) bool {
	_, err := os.Stat(filepath.Join(s.Dir, consumersDir, name, consumerFile))
	return !errors.Is(err, os.ErrNotExist)
}

// ConsumersWithState lists the consumers that have a state file.
func (s Stream) ConsumersWithState() []string {
	names, _ := subdirs(filepath.Join(s.Dir, consumersDir)) // there may be none
	return slices.DeleteFunc(names, func(name string) bool { return !s.HasConsumerState(name) })
}

// openConsumer decodes a state. Without its key, nothing says that it is damaged.
func (s Stream) openConsumer(name string, b []byte) (Consumer, error) {
	key, err := s.consumerKey(name).read()
	if err != nil {
		return Consumer{}, err
	}
	if b, err = key.open(b); err != nil {
		return Consumer{}, fmt.Errorf("%w: %w", ErrConsumer, err)
	}
	return decodeConsumer(name, b)
}

// ResetConsumer removes the state of a consumer from a stopped stream, and keeps its configuration.
func (s Stream) ResetConsumer(name string) error {
	return os.Remove(filepath.Join(s.Dir, consumersDir, name, consumerFile))
}

// undecryptable lists the consumers of an encrypted stream whose key file is damaged or missing, or whose
// state does not decrypt. The server cannot start them.
func (s Stream) undecryptable() []string {
	if s.metaKey().keys.Key == "" {
		return nil
	}
	names, _ := subdirs(filepath.Join(s.Dir, consumersDir)) // there may be none
	return slices.DeleteFunc(names, func(name string) bool {
		state, _ := readFile(filepath.Join(s.Dir, consumersDir, name, consumerFile), maxConsumerFile)
		config, _ := readFile(filepath.Join(s.Dir, consumersDir, name, metaFile), maxMetaFile)
		key, err := s.consumerKey(name).read()
		if err != nil || len(state) == 0 {
			return !isKeyDamage(err)
		}
		if key == nil { // a plain consumer, if one of its files says so
			_, err = decodeConsumer(name, state)
			return err == nil || json.Valid(config)
		}
		_, err = key.open(state)
		return err == nil
	})
}

// consumerDamage has an entry for each consumer that does not decrypt.
func (s Stream) consumerDamage() (all []Damage) {
	for _, name := range s.undecryptable() {
		all = append(all, Damage{Kind: Metadata, Why: "the consumer " + name +
			" does not decrypt; unless it has replicas, it begins again by its deliver policy"})
	}
	return all
}

// DropUndecryptable moves the consumers that do not decrypt to aside. The server creates them again from
// the meta group, with the state in their Raft log.
func (s Stream) DropUndecryptable(aside string) error {
	if err := s.checkDecryptable(); err != nil {
		return err
	}
	for _, name := range s.undecryptable() {
		consumer := Stream{Name: consumersDir + "." + name, Dir: filepath.Join(s.Dir, consumersDir, name)}
		if err := consumer.MoveInto(aside); err != nil {
			return err
		}
	}
	return nil
}

// stays reports whether a consumer is durable and has no time limit, according to its
// configuration.
func stays(key keyFile, file string) bool {
	var cfg struct {
		Durable string `json:"durable_name"`
		Limit   int64  `json:"inactive_threshold"`
	}
	b, err := readFile(file, maxMetaFile)
	if err == nil {
		b, err = key.open(b)
	}
	return err == nil && json.Unmarshal(b, &cfg) == nil && cfg.Durable != "" && cfg.Limit == 0
}

func decodeConsumer(name string, b []byte) (Consumer, error) {
	state, err := decodeConsumerState(b)
	if err != nil {
		return Consumer{}, err
	}
	c := Consumer{Name: name, AckFloor: state.floor.stream, Delivered: state.delivered.stream}
	for _, d := range state.pending {
		c.Pending = append(c.Pending, d.stream)
	}
	for _, r := range state.redelivered {
		c.Redelivered = append(c.Redelivered, r.stream)
	}
	slices.Sort(c.Pending)
	slices.Sort(c.Redelivered)
	return c, nil
}
