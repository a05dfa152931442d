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

const (
	packedBlock = 4 << 20 // bytes
	packedSpan  = 1 << 20 // sequences of one block: the server visits each one that is missing
)

// Unpack writes the tar archive of a stream's folder into dir. That is the snapshot of a nats-server
// before 2.15, after decompression.
func Unpack(r io.Reader, name, dir string) (Stream, error) {
	for in := tar.NewReader(r); ; {
		h, err := in.Next()
		switch {
		case errors.Is(err, io.EOF):
			s := Keys{}.open("", name, dir)
			return s, s.Err
		case err != nil:
			return Stream{}, err
		case h.Typeflag != tar.TypeReg || !filepath.IsLocal(h.Name):
			return Stream{}, fmt.Errorf("%q is no file of a stream", h.Name)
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

// A Packer writes an archive for [Unpack]. It has no index: nats-server builds one from the blocks.
type Packer struct {
	out         *tar.Writer
	stream      string
	records     encoder
	index       uint32 // of the open block
	first, last uint64 // its sequences
}

// NewPacker begins the archive of a stream, whose configuration is JSON.
func NewPacker(w io.Writer, stream string, config []byte) (*Packer, error) {
	p := &Packer{out: tar.NewWriter(w), stream: stream}
	return p, p.metadata("", stream, config)
}

// AddConsumer adds a consumer that has made so many deliveries. Its pending messages are the latest
// of them, and are due again.
func (p *Packer) AddConsumer(c Consumer, deliveries uint64, config []byte) error {
	pending := uint64(len(c.Pending))
	numbers := []uint64{deliveries - pending, c.AckFloor, deliveries, c.Delivered, pending}
	if pending > 0 {
		numbers = append(numbers, 0) // the time that the others are relative to
	}
	for i, seq := range c.Pending {
		numbers = append(numbers, seq-c.AckFloor, uint64(i)+1, 0)
	}
	numbers = append(numbers, uint64(len(c.Redelivered)))
	for _, seq := range c.Redelivered {
		numbers = append(numbers, seq-c.AckFloor, 1)
	}
	state := []byte{consumerMagic, consumerVersion}
	for _, n := range numbers {
		state = binary.AppendUvarint(state, n)
	}
	dir := path.Join(consumersDir, c.Name)
	return errors.Join(p.metadata(dir, p.stream+"/"+c.Name, config), p.file(path.Join(dir, consumerFile), state))
}

// Add adds the next message.
func (p *Packer) Add(m Message) error {
	return p.add(raw{seq: m.Seq, ts: m.Time, subject: []byte(m.Subject), header: m.Header, payload: m.Payload})
}

// Finish ends the archive at the stream's last sequence, which may be that of a deleted message.
func (p *Packer) Finish(last uint64) (err error) {
	if last > p.last {
		err = p.add(raw{seq: last | erasedBit, ts: time.Now().UnixNano()})
	}
	return errors.Join(err, p.flush(), p.out.Close())
}

func (p *Packer) add(r raw) error {
	p.last = r.seq &^ seqBits
	if p.index == 0 || len(p.records.buf) >= packedBlock || p.last-p.first >= packedSpan {
		if err := errors.Join(p.flush(), p.records.block(p.stream, p.index+1)); err != nil {
			return err
		}
		p.index, p.first = p.index+1, p.last
	}
	p.records.add(r)
	return nil
}

func (p *Packer) flush() error {
	block := p.records.buf
	if p.records.buf = block[:0]; len(block) == 0 {
		return nil
	}
	return p.file(fmt.Sprintf("%s/%d.blk", blockDir(""), p.index), block)
}

func (p *Packer) metadata(dir, key string, config []byte) error {
	h, err := newHash(key)
	if err != nil {
		return err
	}
	_, _ = h.Write(config) // a hash never fails to write
	return errors.Join(p.file(path.Join(dir, metaFile), config),
		p.file(path.Join(dir, metaSumFile), hex.AppendEncode(nil, h.Sum(nil))))
}

func (p *Packer) file(name string, content []byte) error {
	if err := p.out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := p.out.Write(content)
	return err
}
