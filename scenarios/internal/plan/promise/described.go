package promise

import (
	"cmp"
	"encoding/json"

	"github.com/unibus/unibus/reports/history"
)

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

func (d description) consumes() bool { return d.Retention != "" && d.Retention != "limits" }

// expires reports whether a configuration, as JSON, lets messages expire.
func expires(config string) bool {
	var d description
	_ = json.Unmarshal([]byte(config), &d) // without one nothing expires
	return d.Age > 0 || d.TTL
}
