//go:build long

package membershipd

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const flippedPayload = "payload"

// A flippedStream ends with a message in whose record a test flips a bit of a length.
type flippedStream struct {
	*comparedStream

	subject string
	seq     uint64
}

// TestAFlippedLengthChangesNoMessage damages a majority of the replicas in a way that their checksums do not show.
func TestAFlippedLengthChangesNoMessage(t *testing.T) {
	c := startedCluster(t, nil)
	logged := newFlippedStream(t, c, "logged", nil)
	indexed := newFlippedStream(t, c, "listed", nil)
	header := newFlippedStream(t, c, "header", nats.Header{"Key": {"value"}})
	unknown := newFlippedStream(t, c, "unsure", nil)
	undoCleanStop := logged.saveFiles()
	c.stopAll()

	undoCleanStop()
	logged.flipSubjectLength(0, 1, 2) // only the Raft log has the right length
	indexed.flipSubjectLength(1, 2)
	header.flipHeaderLength(1, 2)
	header.dropIndex(1, 2)
	unknown.flipSubjectLength(1, 2)
	unknown.dropIndex(1, 2)
	for node := range c.nodes {
		c.start(node)
	}

	for _, s := range []*flippedStream{logged, indexed, header} {
		s.awaitIntact(0, 1, 2)
	}
	unknown.awaitDoubt("length is damaged")
	unknown.awaitIntact(0)
	unknown.must(unknown.resolve("n1"))
	unknown.awaitIntact(0, 1, 2)
	c.ready(0, 1, 2)
}

func newFlippedStream(t *testing.T, c *inProcess, name string, header nats.Header) *flippedStream {
	s := &flippedStream{comparedStream: newComparedStream(t, c, jetstream.StreamConfig{Name: name}),
		subject: name + ".key"}
	servertest.RetryUntil(t, "the message is stored", func(ctx context.Context) bool {
		ack, err := s.js.PublishMsg(ctx, &nats.Msg{Subject: s.subject, Header: header, Data: []byte(flippedPayload)})
		if err == nil {
			s.seq = ack.Sequence
		}
		return err == nil
	})
	s.awaitIntact(0, 1, 2)
	return s
}

func (s *flippedStream) awaitIntact(nodes ...int) {
	s.Helper()
	for _, node := range nodes {
		s.connect(node)
		untilTrue(s, s.c.confs[node].Name+" has the message on "+s.subject, func() bool {
			m, _ := s.member(node, "").Loader()(s.seq)
			return m != nil && m.Subject == s.subject && string(m.Body) == flippedPayload
		})
	}
}

func (s *flippedStream) dir(node int) string {
	return filepath.Join(s.c.confs[node].DataDir, "jetstream/BUS/streams", s.cfg.Name)
}

// saveFiles copies the stream's store and Raft log on all nodes. Once the nodes have stopped, restore puts the copies
// back, which leaves the stream as after a kill.
func (s *flippedStream) saveFiles() (restore func()) {
	copies := map[string]string{}
	for node := range s.c.nodes {
		replica := s.member(node, "")
		s.must(replica.Store().FlushAllPending())
		log := filepath.Join(s.c.confs[node].DataDir, "jetstream/SYS/_js_", replica.Node.Group())
		for _, dir := range []string{s.dir(node), log} {
			untilTrue(s, "no file goes away while it is copied", func() bool {
				copies[dir] = s.TempDir()
				return os.CopyFS(copies[dir], os.DirFS(dir)) == nil
			})
		}
	}
	return func() {
		for dir, saved := range copies {
			s.must(os.RemoveAll(dir))
			s.must(os.Rename(saved, dir))
		}
	}
}

// flipSubjectLength moves the first byte of the payload to the subject, whose length is even.
func (s *flippedStream) flipSubjectLength(nodes ...int) { s.flip(-2, nodes) }

func (s *flippedStream) flipHeaderLength(nodes ...int) { s.flip(len(s.subject), nodes) }

// flip flips the lowest bit of the byte at an offset from the message's subject, on stopped nodes.
func (s *flippedStream) flip(offset int, nodes []int) {
	for _, node := range nodes {
		blocks, err := filepath.Glob(filepath.Join(s.dir(node), "msgs/*.blk"))
		s.must(err)
		path := blocks[len(blocks)-1]
		block, err := os.ReadFile(path)
		s.must(err)
		block[bytes.LastIndex(block, []byte(s.subject))+offset] ^= 1
		s.must(os.WriteFile(path, block, 0o600))
	}
}

// dropIndex makes the server rebuild its index from the blocks.
func (s *flippedStream) dropIndex(nodes ...int) {
	for _, node := range nodes {
		s.must(os.Remove(filepath.Join(s.dir(node), "msgs/index.db")))
	}
}
