package store

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
)

// consumerState is the content of consumerFile, as the server's encodeConsumerState writes it: a row of varints.
type consumerState struct {
	floor, delivered position
	since            uint64 // the time that those of the deliveries are relative to
	pending          []delivery
	redelivered      []redelivery
}

// A position has a consumer's own sequence, and that of its stream.
type position struct{ own, stream uint64 }

type delivery struct {
	position

	time uint64
}

type redelivery struct{ stream, count uint64 }

func decodeState(b []byte) (c consumerState, _ error) {
	if len(b) < consumerHeader || b[0] != consumerMagic || b[1] != consumerVersion {
		return c, fmt.Errorf("%w: unknown header", ErrConsumer)
	}
	b = b[consumerHeader:]
	short := false
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			short = true
			return 0
		}
		b = b[n:]
		return v
	}
	c.floor, c.delivered = position{next(), next()}, position{next(), next()}
	pending := next()
	if pending > 0 {
		c.since = next()
	}
	short = short || pending > maxConsumerCount
	for ; pending > 0 && !short; pending-- {
		c.pending = append(c.pending, delivery{position{stream: c.floor.stream + next(), own: c.floor.own + next()}, next()})
	}
	if short {
		return c, fmt.Errorf("%w: it is cut short", ErrConsumer)
	}
	for n := next(); n > 0 && !short; n-- {
		r := redelivery{c.floor.stream + next(), next()}
		if !short {
			c.redelivered = append(c.redelivered, r)
		}
	}
	return c, nil
}

func (c *consumerState) encode() []byte {
	b := []byte{consumerMagic, consumerVersion}
	put := func(numbers ...uint64) {
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
	}
	put(c.floor.own, c.floor.stream, c.delivered.own, c.delivered.stream, uint64(len(c.pending)))
	if len(c.pending) > 0 {
		put(c.since)
	}
	for _, d := range c.pending {
		put(d.stream-c.floor.stream, d.own-c.floor.own, d.time)
	}
	put(uint64(len(c.redelivered)))
	for _, r := range c.redelivered {
		put(r.stream-c.floor.stream, r.count)
	}
	return b
}

// rewind forgets the deliveries after a sequence of the stream.
func (c *consumerState) rewind(last uint64) {
	was := *c
	c.delivered.stream, c.pending, c.redelivered = last, nil, nil
	for _, d := range was.pending {
		if d.stream <= last {
			c.pending = append(c.pending, d)
		} else {
			c.delivered.own = min(c.delivered.own, d.own-1)
		}
	}
	for _, r := range was.redelivered {
		if r.stream <= last {
			c.redelivered = append(c.redelivered, r)
		}
	}
	if len(c.pending) == 0 {
		c.floor = c.delivered
	}
}

// editConsumer changes the state of a consumer of a stopped stream.
func (s Stream) editConsumer(name string, edit func(*consumerState)) error {
	path := filepath.Join(s.Dir, consumersDir, name, consumerFile)
	key, err := s.consumerKey(name).read()
	if err != nil {
		return err
	}
	b, err := readFile(path, maxConsumerFile)
	if err == nil {
		b, err = key.open(b)
	}
	if err != nil {
		return err
	}
	state, err := decodeState(b)
	if err != nil {
		return err
	}
	edit(&state)
	return replaceFile(path, key.seal(state.encode()))
}
