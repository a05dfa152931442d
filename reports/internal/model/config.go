package model

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Values of a stream's retention.
const (
	limits    = "limits"
	interest  = "interest"
	workQueue = "workqueue"
)

// streamConfig is the configuration of a stream. A limit is off unless it is positive.
type streamConfig struct {
	Name          string     `json:"name"`
	Subjects      []string   `json:"subjects"`
	Retention     string     `json:"retention"`
	Storage       string     `json:"storage"`
	Replicas      int        `json:"num_replicas"`
	MaxConsumers  int        `json:"max_consumers"`
	MaxMsgs       int64      `json:"max_msgs"`
	MaxBytes      int64      `json:"max_bytes"`
	MaxAge        int64      `json:"max_age"`
	MaxPerSubject int64      `json:"max_msgs_per_subject"`
	MaxMsgSize    int64      `json:"max_msg_size"`
	Discard       string     `json:"discard"`
	NewPerSubject bool       `json:"discard_new_per_subject"`
	Duplicates    int64      `json:"duplicate_window"`
	FirstSeq      uint64     `json:"first_seq"`
	NoAck         bool       `json:"no_ack"`
	Sealed        bool       `json:"sealed"`
	DenyDelete    bool       `json:"deny_delete"`
	DenyPurge     bool       `json:"deny_purge"`
	AllowRollup   bool       `json:"allow_rollup_hdrs"`
	AllowDirect   bool       `json:"allow_direct"`
	MirrorDirect  bool       `json:"mirror_direct"`
	AllowTTL      bool       `json:"allow_msg_ttl"`
	MarkerTTL     int64      `json:"subject_delete_marker_ttl"`
	AllowCounter  bool       `json:"allow_msg_counter"`
	AllowAtomic   bool       `json:"allow_atomic"`
	AllowSchedule bool       `json:"allow_msg_schedules"`
	PersistMode   string     `json:"persist_mode"`
	Transform     *Transform `json:"subject_transform"`
	Republish     *republish `json:"republish"`
	Mirror        *source    `json:"mirror"`
	Sources       []source   `json:"sources"`

	fields map[string]json.RawMessage // all of them
}

// source is a stream that another one copies.
type source struct {
	Name       string      `json:"name"`
	StartSeq   uint64      `json:"opt_start_seq"`
	StartTime  string      `json:"opt_start_time"`
	Filter     string      `json:"filter_subject"`
	Transforms []Transform `json:"subject_transforms"`

	External struct{ API string } `json:"external"`
}

type republish struct {
	Transform
	HeadersOnly bool `json:"headers_only"`
}

// parseConfig returns a configuration with the defaults of the server, or nil.
func parseConfig(text []byte) *streamConfig {
	c := &streamConfig{}
	if json.Unmarshal(text, c) != nil || json.Unmarshal(text, &c.fields) != nil {
		return nil
	}
	c.Retention, c.Storage, c.Replicas = cmp.Or(c.Retention, limits), cmp.Or(c.Storage, "file"), max(c.Replicas, 1)
	if len(c.Subjects) == 0 && !c.copies() {
		c.Subjects = []string{c.Name}
	}
	if c.MarkerTTL > 0 || c.AllowSchedule {
		c.AllowRollup, c.DenyPurge, c.AllowTTL = true, false, c.AllowTTL || c.MarkerTTL > 0
	}
	if c.Sealed {
		c.MaxAge, c.Discard, c.DenyDelete, c.DenyPurge, c.AllowRollup = 0, "new", true, true, false
	}
	return c
}

// copies reports whether the stream is a mirror or has sources.
func (c *streamConfig) copies() bool { return c.Mirror != nil || len(c.Sources) > 0 }

// consumes reports whether consumers remove messages.
func (c *streamConfig) consumes() bool { return c.Retention != limits }

func (c *streamConfig) discardsNew() bool { return c.Discard == "new" }

func (c *streamConfig) listens(subject string) bool {
	return slices.ContainsFunc(c.Subjects, func(filter string) bool { return history.Matches(filter, subject) })
}

// stores returns the subject under which a published message is stored, or "" if that is unknown.
func (c *streamConfig) stores(subject string) string {
	if c.Transform != nil {
		if to, ok := c.Transform.Apply(subject); ok {
			return to
		}
	}
	return subject
}

// peers is all that decides which nodes hold the stream.
func (c *streamConfig) peers() string { return fmt.Sprint(c.Replicas, string(c.fields["placement"])) }

// options returns the values of those that are on, by their names.
func (c *streamConfig) options() map[string]string {
	on := map[string]string{}
	for name, value := range c.fields {
		switch {
		case slices.Contains([]string{"0", "-1", "false", "null", "{}", "[]", `""`, `"none"`, `"old"`, `"default"`},
			string(value)):
		case slices.Contains([]string{"name", "subjects", "num_replicas", "storage", "retention", "metadata",
			"description", "duplicate_window"}, name):
		case name == "discard":
			on["discard_new"] = string(value)
		default:
			on[name] = string(value)
		}
	}
	return on
}

// String lists the options that are on: "R3, file, workqueue, max_msgs".
func (c *streamConfig) String() string {
	head := []string{"R" + strconv.Itoa(c.Replicas), c.Storage}
	if c.consumes() {
		head = append(head, c.Retention)
	}
	return strings.Join(append(head, slices.Sorted(maps.Keys(c.options()))...), ", ")
}

// number returns the value of a decimal number, or 0.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

// wellFormed reports whether each filter is valid or empty.
func wellFormed(filters ...string) bool {
	return !slices.ContainsFunc(filters, func(f string) bool {
		dotted := "." + f + "."
		return f != "" && (strings.Contains(dotted, "..") || strings.Contains(f, " ") || strings.Contains("."+f, ".>."))
	})
}
