package space

import (
	"context"
	"encoding/json"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file lets a node ask all other nodes for a fresh report of their disk space, instead of waiting for their
// periodic broadcasts (reports.go). A node asks just before it "steps out", that is, stops its server for lack of
// space (stepout.go). It keeps asking while it is out, then also for the sizes of its streams, to estimate how much
// space it needs to catch up (absence.go).

// questionSubject is the subject on which a node asks the running nodes for fresh reports. Release 0.5.0 does not
// answer.
const questionSubject = reportSubject + ".ask"

type question struct {
	Node    string `json:"node"`              // the asking node
	Streams bool   `json:"streams,omitempty"` // also list the streams that are assigned to the asking node
}

type answer struct {
	report

	Streams []Stream `json:"streams,omitempty"`
}

type answers []answer

func (replies answers) reports() (all []report) {
	for _, a := range replies {
		all = append(all, a.report)
	}
	return all
}

func (replies answers) nodes() (all []string) {
	for _, a := range replies {
		all = append(all, a.Node)
	}
	return all
}

// answer responds to another node's question with a fresh measurement.
func (b *Budget) answer(m *nats.Msg) {
	var q question
	if json.Unmarshal(m.Data, &q) != nil || q.Node == b.cfg.Node {
		return
	}
	a := answer{report: b.measure()}
	if q.Streams {
		for _, s := range b.server.Streams() {
			if slices.Contains(s.Nodes, q.Node) {
				s.Bytes = dirSize(b.cfg.streamDir(s))
				a.Streams = append(a.Streams, s)
			}
		}
	}
	body, _ := json.Marshal(a) // cannot fail
	_ = m.Respond(body)        // if this is lost, the node asks again
}

// ask broadcasts a question and collects answers until all other nodes have answered, enough returns true, or the
// timeout expires.
func (c Config) ask(ctx context.Context, nc *nats.Conn, q question, timeout time.Duration,
	enough func(answers) bool) (replies answers) {
	q.Node = c.Node
	body, _ := json.Marshal(q) // cannot fail
	streams.Ask(ctx, nc, questionSubject, body, timeout, func(m *nats.Msg) bool {
		var a answer
		if json.Unmarshal(m.Data, &a) != nil {
			return false
		}
		replies = append(replies, a)
		return len(replies) >= c.ClusterSize()-1 || enough(replies)
	})
	return replies
}

// streamDir returns a stream's directory. If s.Name is empty, it returns the directory of all the account's streams.
func (c Config) streamDir(s Stream) string {
	return filepath.Join(c.Store, s.Account, "streams", s.Name)
}

// dirSize returns the total size of the files below dir, skipping files that vanish meanwhile. A stream's own byte
// count would not do, because its blocks may be compressed or have gaps.
func dirSize(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, _ error) error {
		if entry == nil || entry.IsDir() {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}
