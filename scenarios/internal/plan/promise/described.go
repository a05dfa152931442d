package promise

import (
	"cmp"
	"encoding/json"

	"github.com/unibus/unibus/reports/history"
)

// This file finds out how a stream was configured at the end of a run. The configuration decides which claims (checked
// statements about the run) apply: a stream that expires messages, for example, need not keep every acknowledged one. A
// run may update the configuration, so the recorded history takes precedence over the test plan.

// A description holds the parts of a stream's final configuration and state that determine which
// claims are made.
type description struct {
	Subjects      []string `json:"subjects"`
	Storage       string   `json:"storage"`
	Retention     string   `json:"retention"`
	MaxMsgs       int64    `json:"max_msgs"`
	MaxBytes      int64    `json:"max_bytes"`
	MaxPerSubject int64    `json:"max_msgs_per_subject"`
	MaxAge        int64    `json:"max_age"` // in nanoseconds
	TTL           bool     `json:"allow_msg_ttl"`

	Discard       string    `json:"discard"`
	NewPerSubject bool      `json:"discard_new_per_subject"`
	Sealed        bool      `json:"sealed"`
	Mirror        *struct{} `json:"mirror"`

	group string           // the name under which its replicas are recorded, such as ACCOUNT/STREAM
	gone  bool             // the stream did not exist when it was last described
	last  history.Metadata // the last description that an observer recorded
}

// finalDescription returns the stream's last description in the history. If the history has no
// configuration for the stream, it uses the plan's.
func (c *claimBuilder) finalDescription(s *stream) (d description) {
	d.group = s.Use.Account + "/" + s.Use.Name
	var config []byte
	if s.object != nil { // the plan defines the stream; otherwise a workload creates it
		config, _ = json.Marshal(s.object.StreamConfig) // cannot fail: the configuration was decoded from JSON
	}
	for _, e := range c.h.Events {
		// Only descriptions that have a Use are meant for checking a stream by its configuration.
		if m, ok := e.Metadata(); ok && m.Target == s.Target && m.Use != nil {
			d.last = m
			d.group = m.Use.Group
			d.gone = m.Status == history.StreamAbsent
			config = []byte(cmp.Or(m.Config, string(config))) // keep the last known one if m has none
		}
	}
	_ = json.Unmarshal(config, &d) // a missing configuration means no limits
	return d
}

// removesMessages reports whether the stream's retention policy, limits or TTLs can remove
// messages.
func (d description) removesMessages() bool {
	return d.removesOnAck() || max(d.MaxMsgs, d.MaxBytes, d.MaxPerSubject, d.MaxAge) > 0 || d.TTL
}

// removesOnAck reports whether the stream has work queue or interest retention.
func (d description) removesOnAck() bool { return d.Retention != "" && d.Retention != "limits" }

// canExpire reports whether a JSON stream configuration lets messages expire.
func canExpire(config string) bool {
	var d description
	_ = json.Unmarshal([]byte(config), &d) // a missing configuration means no expiry
	return d.MaxAge > 0 || d.TTL
}
