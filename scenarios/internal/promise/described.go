package promise

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// readingTime is more than the time that it takes to read the replicas of all nodes.
const readingTime = int64(5 * time.Second)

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

	group string // its name in the record of replicas
	gone  bool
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
			d.group, d.gone, config = m.Use.Group, m.Status == history.StreamAbsent, []byte(cmp.Or(m.Config, string(config)))
		}
	}
	_ = json.Unmarshal(config, &d) // without one it has no limits
	return d
}

// removes reports whether the stream removes messages by itself.
func (d description) removes() bool {
	return d.Retention != "" && d.Retention != "limits" || max(d.Msgs, d.Bytes, d.PerSubject, d.Age) > 0 || d.TTL
}

// stillChanges reports whether messages expired at the end of the run. Nodes are read one after the
// other. The reader of their files allows for max_age, but not for TTLs.
func (c *claims) stillChanges(s *stream, d description) bool {
	var read history.Replica
	for _, r := range c.h.Replicas {
		if r.Target == d.group && r.Msgs > 0 && r.Source == history.SourceJsz {
			read = r
		}
	}
	return read.At > 0 && slices.ContainsFunc(c.h.Ops, func(op history.Op) bool {
		life := op.TTL
		if d.Storage == "memory" && life == 0 {
			life = d.Age
		}
		return life > 0 && (op.Target == s.Target && op.Seq >= read.First || len(s.origins) > 0) &&
			op.Invoke+life > read.At-int64(time.Second) && op.Invoke+life < read.At+readingTime
	})
}
