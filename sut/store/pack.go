package store

import (
	"archive/tar"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"
)

// This file reads and writes the tar archive of a stream's directory, which is the backup format of nats-server before
// 2.15. The archive holds the configuration (meta.inf) and its checksum (meta.sum), the message blocks, and a
// directory for each consumer with its state (o.dat).

// A [Packer] starts a new block when either limit is reached.
const (
	packedBlockSize = 4 << 20 // bytes
	packedBlockSpan = 1 << 20 // sequences; the server iterates over every missing sequence within a block
)

// Unpack extracts the tar archive of a stream's directory into dir, and opens the result as the stream name. Such an
// archive is what a stream snapshot from nats-server before 2.15 contains after decompression.
func Unpack(r io.Reader, name, dir string) (Stream, error) {
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			s := Keys{}.open("" /* account */, name, dir) // without encryption keys
			return s, s.Err
		case err != nil:
			return Stream{}, err
		case h.Typeflag != tar.TypeReg || !filepath.IsLocal(h.Name):
			return Stream{}, fmt.Errorf("archive entry %q is not a regular file within the stream's directory", h.Name)
		}
		if err := unpackFile(filepath.Join(dir, h.Name), in); err != nil {
			return Stream{}, err
		}
	}
}

func unpackFile(name string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}

// A Packer writes a stream archive in the format that [Unpack] reads. The archive has no index.db, because nats-server
// rebuilds the index from the blocks.
type Packer struct {
	out         *tar.Writer
	stream      string
	records     encoder // its buf holds the encoded records of the current block
	number      uint32  // the number of the current block; 0 before the first record
	first, last uint64  // the sequences in the current block
}

// NewPacker starts the archive of the named stream on w. config is the stream's configuration as JSON.
func NewPacker(w io.Writer, stream string, config []byte) (*Packer, error) {
	p := &Packer{out: tar.NewWriter(w), stream: stream}
	return p, p.writeMetadata("", stream, config)
}

// AddConsumer adds a consumer with the JSON configuration config. deliveries is the consumer's delivered sequence. c
// has only stream sequences, so its pending messages are recorded as the most recent deliveries, with a time of zero,
// which makes them due for redelivery.
func (p *Packer) AddConsumer(c Consumer, deliveries uint64, config []byte) error {
	// See consumerState for the layout.
	pending := uint64(len(c.Pending))
	numbers := []uint64{
		deliveries - pending, c.AckFloor, // ack floor: consumer and stream sequence
		deliveries, c.Delivered, // delivered: likewise
		pending,
	}
	if pending > 0 {
		numbers = append(numbers, 0) // the base time
	}
	for i, seq := range c.Pending {
		numbers = append(numbers, seq-c.AckFloor, uint64(i)+1, 0) // stream sequence, consumer sequence, time
	}
	numbers = append(numbers, uint64(len(c.Redelivered)))
	for _, seq := range c.Redelivered {
		numbers = append(numbers, seq-c.AckFloor, 1) // stream sequence, redelivery count
	}
	state := []byte{consumerMagic, consumerVersion}
	for _, n := range numbers {
		state = binary.AppendUvarint(state, n)
	}
	dir := path.Join(consumersDir, c.Name)
	return errors.Join(p.writeMetadata(dir, p.stream+"/"+c.Name, config), p.writeFile(path.Join(dir, consumerFile), state))
}

// Add appends a message. Messages must be added in order of sequence.
func (p *Packer) Add(m Message) error {
	return p.add(rawRecord{seq: m.Seq, ts: m.Time, subject: []byte(m.Subject), header: m.Header, payload: m.Payload})
}

// Finish completes the archive. last is the stream's last sequence. If that message was deleted, Finish writes a
// placeholder record, so that the restored stream does not reuse the sequence.
func (p *Packer) Finish(last uint64) (err error) {
	if last > p.last {
		// erasedBit, a flag in a record's sequence field, marks a placeholder without content.
		err = p.add(rawRecord{seq: last | erasedBit, ts: time.Now().UnixNano()})
	}
	return errors.Join(err, p.flush(), p.out.Close())
}

// add appends a record to the current block, after starting a new block if necessary.
func (p *Packer) add(r rawRecord) error {
	p.last = r.sequence()
	blockIsFull := len(p.records.buf) >= packedBlockSize || p.last-p.first >= packedBlockSpan
	if p.number == 0 || blockIsFull {
		// The encoder must know the next block's number, from which the key of the records' checksums is derived.
		if err := errors.Join(p.flush(), p.records.startBlock(p.stream, p.number+1)); err != nil {
			return err
		}
		p.number++
		p.first = p.last
	}
	p.records.add(r)
	return nil
}

// flush writes the current block to the archive, unless it is empty.
func (p *Packer) flush() error {
	block := p.records.buf
	p.records.buf = block[:0]
	if len(block) == 0 {
		return nil
	}
	return p.writeFile(fmt.Sprintf("%s/%d.blk", blockDir(""), p.number), block)
}

// writeMetadata writes meta.inf and meta.sum to dir. key is the name from which the checksum's key is derived.
func (p *Packer) writeMetadata(dir, key string, config []byte) error {
	h, err := newHash(key)
	if err != nil {
		return err
	}
	_, _ = h.Write(config) // a hash never fails to write
	return errors.Join(p.writeFile(path.Join(dir, metaFile), config),
		p.writeFile(path.Join(dir, metaSumFile), hex.AppendEncode(nil, h.Sum(nil))))
}

func (p *Packer) writeFile(name string, content []byte) error {
	if err := p.out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := p.out.Write(content)
	return err
}
