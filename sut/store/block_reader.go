package store

import "fmt"

// A BlockReader reads single blocks of one stream, wherever their files are. It reuses its buffers, so its memory use
// is that of the largest block.
type BlockReader struct {
	stream  Stream
	loader  loader
	number  uint32
	records []byte
}

// NewBlockReader returns a reader for the blocks of the named stream.
func (k Keys) NewBlockReader(account, stream string) *BlockReader {
	return &BlockReader{stream: Stream{Account: account, Name: stream, keys: &k}}
}

// BlockKeyPath returns the path of the key file of the block at path. Only an encrypted block has that file.
func BlockKeyPath(path string) string { return Stream{}.blockKey(blockFile{path: path}).path }

// Load reads, decrypts and decompresses the file at path, which is the stream's block with the given number.
func (r *BlockReader) Load(number uint32, path string) error {
	block, err := r.loader.load(r.stream, blockFile{number: number, path: path})
	r.number, r.records = number, block.decoded
	return err
}

// Messages calls visit for each message of the loaded block whose checksum is correct, in order, until visit returns an
// error. It skips damaged records, and includes deleted messages that are still in the file, so the caller must know
// which messages to expect. A message's Header and Payload are valid until the next Load.
func (r *BlockReader) Messages(visit func(Message) error) error {
	var e encoder
	err := e.startBlock(r.stream.Name, r.number)
	if err != nil {
		return fmt.Errorf("derive the checksum key: %w", err)
	}
	var last uint64
	scan(r.records, e.hash, 0, func(x rawRecord) {
		// Like nats-server, ignore a record whose sequence is not higher than the previous one.
		if err != nil || x.isTombstone() || x.sequence() <= last {
			return
		}
		last = x.sequence()
		if x.seq&erasedBit == 0 {
			err = visit(Message{Seq: x.seq, Time: x.ts, Subject: string(x.subject), Header: x.header, Payload: x.payload})
		}
	})
	return err
}
