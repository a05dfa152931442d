package promise

import (
	"cmp"
	"encoding/json"

	"github.com/unibus/unibus/reports/history"
)

// A description holds the parts of a stream's final configuration and state that determine which
// claims are made.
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

	group string           // the stream's name in history.Replica.Target
	gone  bool             // the stream did not exist when it was last described
	last  history.Metadata // the last description that an observer recorded
}

// describe returns the stream's last description in the history. If the history has no
// configuration for the stream, it uses the plan's.
func (c *claimBuilder) describe(s *stream) (d description) {
	d.group = s.Use.Account + "/" + s.Use.Name
	var config []byte
	if s.object != nil {
		config, _ = json.Marshal(s.object.StreamConfig) // cannot fail: the configuration was decoded from JSON
	}
	for _, e := range c.h.Events {
		if m, ok := e.Metadata(); ok && m.Target == s.Target && m.Use != nil {
			d.last = m
			d.group, d.gone, config = m.Use.Group, m.Status == history.StreamAbsent, []byte(cmp.Or(m.Config, string(config)))
		}
	}
	_ = json.Unmarshal(config, &d) // a missing configuration means no limits
	return d
}

// removesMessages reports whether the stream's retention policy, limits or TTLs can remove
// messages.
func (d description) removesMessages() bool {
	return d.removesOnAck() || max(d.Msgs, d.Bytes, d.PerSubject, d.Age) > 0 || d.TTL
}

// removesOnAck reports whether the stream has work queue or interest retention.
func (d description) removesOnAck() bool { return d.Retention != "" && d.Retention != "limits" }

// canExpire reports whether a JSON stream configuration lets messages expire.
func canExpire(config string) bool {
	var d description
	_ = json.Unmarshal([]byte(config), &d) // a missing configuration means no expiry
	return d.Age > 0 || d.TTL
}
