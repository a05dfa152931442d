package promise

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// readingTime is more than the time that it takes to read the replicas of all nodes.
const readingTime = int64(2 * time.Second)

// description is the part of a stream's last configuration that decides which claims are made.
type description struct {
	Subjects   []string `json:"subjects"`
	Storage    string   `json:"storage"`
	Retention  string   `json:"retention"`
	Msgs       int64    `json:"max_msgs"`
	Bytes      int64    `json:"max_bytes"`
	PerSubject int64    `json:"max_msgs_per_subject"`
	Age        int64    `json:"max_age"`
	TTL        bool     `json:"allow_msg_ttl"`

	Discard       string    `json:"discard"`
	NewPerSubject bool      `json:"discard_new_per_subject"`
	Sealed        bool      `json:"sealed"`
	Mirror        *struct{} `json:"mirror"`

	group string // its name in the record of replicas
	gone  bool
	last  history.Metadata
}

// described returns the configuration of the plan where the record has none.
func (c *claims) described(s *stream) (d description) {
	d.group = s.Use.Account + "/" + s.Use.Name
	var config []byte
	if s.object != nil {
		config, _ = json.Marshal(s.object.StreamConfig) // it was read from JSON
	}
	for _, e := range c.h.Events {
		if m, ok := e.Metadata(); ok && m.Target == s.Target && m.Use != nil {
			d.last = m
			d.group, d.gone, config = m.Use.Group, m.Status == history.StreamAbsent, []byte(cmp.Or(m.Config, string(config)))
		}
	}
	_ = json.Unmarshal(config, &d) // without one it has no limits
	return d
}

// removes reports whether the stream removes messages by itself.
func (d description) removes() bool {
	return d.consumes() || max(d.Msgs, d.Bytes, d.PerSubject, d.Age) > 0 || d.TTL
}

// filesMayLag reports whether the stream removes messages without a publish, in a run of that
// length. If a removal is a node's first write after its start, the node buffers that block until
// its next sync, and relies on the Raft log (filestore.go, enableForWriting).
func (d description) filesMayLag(run int64) bool {
	return d.consumes() || d.TTL || d.Age > 0 && d.Age < run
}

// buffers reports whether a node has the end of a mirror only in memory and in its Raft log. A mirror
// writes the gaps of its origin as it would a removal.
func (d description) buffers(replicas []history.Replica) bool {
	reported := map[string]uint64{}
	for _, r := range replicas {
		if r.Target == d.group && r.Source == history.SourceJsz {
			reported[r.Node] = r.Last
		}
	}
	return d.Mirror != nil && slices.ContainsFunc(replicas, func(r history.Replica) bool {
		return r.Target == d.group && r.Source == history.SourceBlocks && r.Err == "" && r.Damaged == 0 &&
			r.Last < reported[r.Node]
	})
}

func (d description) consumes() bool { return d.Retention != "" && d.Retention != "limits" }

// stillChanges reports whether messages expired while the nodes were asked, one after the other.
func (c *claims) stillChanges(s *stream, d description) bool {
	var read history.Replica
	for _, r := range c.h.Replicas {
		if r.Target == d.group && r.Msgs > 0 && r.Source == history.SourceJsz {
			read = r
		}
	}
	return read.At > 0 && slices.ContainsFunc(c.h.Ops, func(op history.Op) bool {
		life := cmp.Or(op.TTL, d.Age)
		return life > 0 && (op.Target == s.Target && op.Kind == history.Publish || len(s.origins) > 0) &&
			op.Invoke+life > read.At-readingTime && op.Invoke+life < read.At+readingTime
	})
}
