package store

import (
	"encoding/binary"
	"fmt"
	"path/filepath"

	"github.com/unibus/unibus/sut/internal/mark"
)

// This file decodes, edits and encodes o.dat, in which nats-server stores a consumer's deliveries and acks. Recovery
// uses it to rewind a consumer that has recorded deliveries of messages which a crash removed from the stream.

// consumerState is the decoded content of a consumer's o.dat. The server's encodeConsumerState writes a two-byte
// header, followed by varints:
//
//	ack floor (consumer, stream sequence), delivered (consumer, stream sequence)
//	pending count, [base time], then for each: stream sequence, consumer sequence, time
//	redelivered count, then for each: stream sequence, count
//
// In the file, the sequences in both lists are relative to the ack floor. Here they are absolute.
type consumerState struct {
	floor, delivered sequencePair
	baseTime         uint64 // the times of the pending deliveries are relative to this
	pending          []pendingDelivery
	redelivered      []redelivery
	trailingBytes    int // the number of bytes that followed the state in its file
}

// A sequencePair is a consumer sequence and the corresponding stream sequence.
type sequencePair struct{ consumer, stream uint64 }

// A pendingDelivery is a delivery that has not been acked.
type pendingDelivery struct {
	sequencePair

	time uint64 // as encoded; only copied, never interpreted
}

// A redelivery is the redelivery count of the message with a stream sequence.
type redelivery struct{ stream, count uint64 }

// decodeConsumerState decodes the decrypted content of o.dat. Errors wrap [ErrConsumer]. If the content ends within
// the list of redeliveries, the complete entries are returned without an error.
func decodeConsumerState(b []byte) (c consumerState, _ error) {
	if len(b) < consumerHeader || b[0] != consumerMagic || b[1] != consumerVersion {
		return c, fmt.Errorf("%w: unknown header", ErrConsumer)
	}
	b = b[consumerHeader:]
	truncated := false
	next := func() uint64 {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			truncated = true
			return 0
		}
		b = b[n:]
		return v
	}
	c.floor = sequencePair{consumer: next(), stream: next()}
	c.delivered = sequencePair{consumer: next(), stream: next()}
	pending := next()
	if pending > 0 {
		c.baseTime = next()
	}
	truncated = truncated || pending > maxConsumerCount // an implausible count is treated the same way
	for ; pending > 0 && !truncated; pending-- {
		seqs := sequencePair{stream: c.floor.stream + next(), consumer: c.floor.consumer + next()}
		c.pending = append(c.pending, pendingDelivery{sequencePair: seqs, time: next()})
	}
	if truncated {
		return c, fmt.Errorf("%w: it is cut short", ErrConsumer)
	}
	for n := next(); n > 0 && !truncated; n-- {
		r := redelivery{stream: c.floor.stream + next(), count: next()}
		if !truncated {
			c.redelivered = append(c.redelivered, r)
		}
	}
	if !truncated {
		c.trailingBytes = len(b)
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
	put(c.floor.consumer, c.floor.stream, c.delivered.consumer, c.delivered.stream, uint64(len(c.pending)))
	if len(c.pending) > 0 {
		put(c.baseTime)
	}
	for _, d := range c.pending {
		put(d.stream-c.floor.stream, d.consumer-c.floor.consumer, d.time)
	}
	put(uint64(len(c.redelivered)))
	for _, r := range c.redelivered {
		put(r.stream-c.floor.stream, r.count)
	}
	return b
}

// rewind removes the deliveries of all messages after the stream sequence last. Earlier messages stay acked or
// pending.
func (c *consumerState) rewind(last uint64) {
	old := *c
	c.delivered.stream = last
	c.pending, c.redelivered = nil, nil
	for _, d := range old.pending {
		if d.stream <= last {
			c.pending = append(c.pending, d)
		} else {
			// Continue the consumer sequence before the first delivery that is removed.
			c.delivered.consumer = min(c.delivered.consumer, d.consumer-1)
		}
	}
	for _, r := range old.redelivered {
		if r.stream <= last {
			c.redelivered = append(c.redelivered, r)
		}
	}
	if len(c.pending) == 0 { // everything that was delivered is acked
		c.floor = c.delivered
	}
}

// editConsumer applies edit to the stored state of the named consumer, and replaces its o.dat atomically. The stream
// must be stopped.
func (s Stream) editConsumer(name string, edit func(*consumerState)) error {
	path := filepath.Join(s.Dir, consumersDir, name, consumerFile)
	key, err := s.consumerKey(name).read()
	if err != nil {
		return err
	}
	b, err := readFile(path, maxConsumerFile)
	if err != nil {
		return err
	}
	b, err = key.open(b)
	if err != nil {
		return err
	}
	state, err := decodeConsumerState(b)
	if err != nil {
		return err
	}
	edit(&state)
	return replaceFile(path, key.seal(mark.AppendConsumerSum(state.encode())))
}
