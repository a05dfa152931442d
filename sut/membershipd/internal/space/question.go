package space

import (
	"context"
	"encoding/json"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/streams"
)

// questionSubject is where a node asks the running ones for a fresh report. 0.5.0 does not answer.
const questionSubject = subject + ".ask"

type question struct {
	Node    string `json:"node"`              // that asks
	Streams bool   `json:"streams,omitempty"` // it also asks which streams it must have
}

type answer struct {
	report

	Streams []Stream `json:"streams,omitempty"`
}

type answers []answer

func (said answers) reports() (all []report) {
	for _, a := range said {
		all = append(all, a.report)
	}
	return all
}

func (said answers) nodes() (all []string) {
	for _, a := range said {
		all = append(all, a.Node)
	}
	return all
}

func (b *Budget) answer(m *nats.Msg) {
	var q question
	if json.Unmarshal(m.Data, &q) != nil || q.Node == b.cfg.Node {
		return
	}
	a := answer{report: b.measure()}
	if q.Streams {
		for _, s := range b.server.Streams() {
			if slices.Contains(s.Nodes, q.Node) {
				s.Bytes = sizeOf(b.cfg.folder(s))
				a.Streams = append(a.Streams, s)
			}
		}
	}
	body, _ := json.Marshal(a) // cannot fail
	_ = m.Respond(body)        // the node asks again
}

// ask gathers answers until all nodes have given one, they are enough, or the time is over.
func (c Config) ask(ctx context.Context, nc *nats.Conn, q question, within time.Duration,
	enough func(answers) bool) (said answers) {
	q.Node = c.Node
	body, _ := json.Marshal(q) // cannot fail
	streams.Ask(ctx, nc, questionSubject, body, within, func(m *nats.Msg) bool {
		var a answer
		if json.Unmarshal(m.Data, &a) != nil {
			return false
		}
		said = append(said, a)
		return len(said) >= c.ClusterSize()-1 || enough(said)
	})
	return said
}

// folder is that of all the account's streams if the stream has no name.
func (c Config) folder(s Stream) string { return filepath.Join(c.Store, s.Account, "streams", s.Name) }

// sizeOf goes by the files, because a stream may be compressed, or have gaps. It skips those that vanish meanwhile.
func sizeOf(dir string) (bytes int64) {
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
