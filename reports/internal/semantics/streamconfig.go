package semantics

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

// This file decodes a JetStream stream configuration as it appears in a recorded test run, and answers the
// checkers' questions about it. It restates nats-server's defaults and validation, but only as far as some
// checker needs them. Durations are nanoseconds.

// Values of a stream's retention.
const (
	Limits    = "limits"
	Interest  = "interest"
	WorkQueue = "workqueue"
)

// StreamConfig is the configuration of a stream. A limit is off unless it is positive.
type StreamConfig struct {
	Name            string     `json:"name"`
	Description     string     `json:"description"`
	Subjects        []string   `json:"subjects"`
	Retention       string     `json:"retention"`
	Storage         string     `json:"storage"`
	Replicas        int        `json:"num_replicas"`
	MaxConsumers    int        `json:"max_consumers"`
	MaxMsgs         int64      `json:"max_msgs"`
	MaxBytes        int64      `json:"max_bytes"`
	MaxAge          int64      `json:"max_age"`
	MaxPerSubject   int64      `json:"max_msgs_per_subject"`
	MaxMsgSize      int64      `json:"max_msg_size"`
	Discard         string     `json:"discard"`
	NewPerSubject   bool       `json:"discard_new_per_subject"`
	DuplicateWindow int64      `json:"duplicate_window"`
	FirstSeq        uint64     `json:"first_seq"`
	NoAck           bool       `json:"no_ack"`
	Sealed          bool       `json:"sealed"`
	DenyDelete      bool       `json:"deny_delete"`
	DenyPurge       bool       `json:"deny_purge"`
	AllowRollup     bool       `json:"allow_rollup_hdrs"`
	AllowDirect     bool       `json:"allow_direct"`
	MirrorDirect    bool       `json:"mirror_direct"`
	AllowTTL        bool       `json:"allow_msg_ttl"`
	MarkerTTL       int64      `json:"subject_delete_marker_ttl"`
	AllowCounter    bool       `json:"allow_msg_counter"`
	AllowAtomic     bool       `json:"allow_atomic"`
	AllowSchedule   bool       `json:"allow_msg_schedules"`
	PersistMode     string     `json:"persist_mode"`
	Transform       *Transform `json:"subject_transform"`
	Republish       *Republish `json:"republish"`
	Mirror          *Source    `json:"mirror"`
	Sources         []Source   `json:"sources"`

	Fields map[string]json.RawMessage `json:"-"` // every field of the JSON, including those not decoded above
}

// Source is the configuration of a mirror or of one source.
type Source struct {
	Name       string      `json:"name"`
	StartSeq   uint64      `json:"opt_start_seq"`
	StartTime  string      `json:"opt_start_time"`
	Filter     string      `json:"filter_subject"`
	Transforms []Transform `json:"subject_transforms"`

	External struct{ API string } `json:"external"`
	// Consumer names a durable consumer of the origin to read from. Without a name, the server creates a consumer.
	Consumer struct{ Name string } `json:"consumer"`
}

// Republish is a stream's republish configuration.
type Republish struct {
	Transform
	HeadersOnly bool `json:"headers_only"`
}

// ParseConfig decodes a stream configuration and applies the server's defaults and implied options.
// It returns nil if text cannot be decoded.
func ParseConfig(text []byte) *StreamConfig {
	c := &StreamConfig{}
	if json.Unmarshal(text, c) != nil || json.Unmarshal(text, &c.Fields) != nil {
		return nil
	}
	c.Retention = cmp.Or(c.Retention, Limits)
	c.Storage = cmp.Or(c.Storage, "file")
	c.Replicas = max(c.Replicas, 1)
	if len(c.Subjects) == 0 && !c.HasMirrorOrSources() {
		c.Subjects = []string{c.Name}
	}
	if c.MarkerTTL > 0 || c.AllowSchedule { // the server implements both with rollups
		c.AllowRollup = true
		c.DenyPurge = false
		c.AllowTTL = c.AllowTTL || c.MarkerTTL > 0
	}
	if c.Sealed {
		c.MaxAge = 0
		c.Discard = "new"
		c.DenyDelete = true
		c.DenyPurge = true
		c.AllowRollup = false
	}
	return c
}

// NamesReplicas reports whether the configuration has a replica count. If it has none, Replicas is nats-server's
// default, but membershipd chooses the count itself.
func (c *StreamConfig) NamesReplicas() bool {
	return cmp.Or(string(c.Fields["num_replicas"]), "0") != "0"
}

// HasMirrorOrSources reports whether the stream is a mirror or has sources.
func (c *StreamConfig) HasMirrorOrSources() bool { return c.Mirror != nil || len(c.Sources) > 0 }

// RemovesOnAck reports whether the stream has work-queue or interest retention, under which acks remove
// messages.
func (c *StreamConfig) RemovesOnAck() bool { return c.Retention != Limits }

// DiscardsNew reports whether a full stream refuses messages, and keeps its oldest.
func (c *StreamConfig) DiscardsNew() bool { return c.Discard == "new" }

// ListensOn reports whether one of the stream's subjects matches subject.
func (c *StreamConfig) ListensOn(subject string) bool {
	return slices.ContainsFunc(c.Subjects, func(filter string) bool { return history.Matches(filter, subject) })
}

// StoredSubject returns the subject under which a published message is stored, or "" if that is unknown.
func (c *StreamConfig) StoredSubject(subject string) string {
	if c.Transform != nil {
		if to, ok := c.Transform.Apply(subject); ok {
			return to
		}
	}
	return subject
}

// Peers returns a comparable key of the settings that decide which nodes hold the stream: the
// replica count and the placement.
func (c *StreamConfig) Peers() string { return fmt.Sprint(c.Replicas, string(c.Fields["placement"])) }

// Options returns the JSON values of the enabled options by name. It omits basic settings such as
// the name, subjects and storage.
func (c *StreamConfig) Options() map[string]string {
	offValues := []string{"0", "-1", "false", "null", "{}", "[]", `""`, `"none"`, `"old"`, `"default"`}
	basicSettings := []string{"name", "subjects", "num_replicas", "storage", "retention", "metadata",
		"description", "duplicate_window"}
	on := map[string]string{}
	for name, value := range c.Fields {
		switch {
		case slices.Contains(offValues, string(value)), slices.Contains(basicSettings, name):
		case name == "discard":
			on["discard_new"] = string(value)
		default:
			on[name] = string(value)
		}
	}
	return on
}

// String lists the enabled options, for example "R3, file, workqueue, max_msgs".
func (c *StreamConfig) String() string {
	head := []string{"R" + strconv.Itoa(c.Replicas), c.Storage}
	if c.RemovesOnAck() {
		head = append(head, c.Retention)
	}
	return strings.Join(append(head, slices.Sorted(maps.Keys(c.Options()))...), ", ")
}

// ValidFilters reports whether each filter is valid or empty.
func ValidFilters(filters ...string) bool {
	return !slices.ContainsFunc(filters, func(f string) bool {
		hasEmptyToken := strings.Contains("."+f+".", "..")
		continuesAfterWildcard := strings.Contains("."+f, ".>.")
		return f != "" && (hasEmptyToken || strings.Contains(f, " ") || continuesAfterWildcard)
	})
}

// ComparisonKey returns a key by which the model compares two configurations. It omits the replica count,
// which is compared separately, and the fields that the server fills in.
func (c *StreamConfig) ComparisonKey() string {
	return fmt.Sprint(c.Subjects, c.Retention, c.Storage, max(c.MaxMsgs, 0), max(c.MaxBytes, 0), c.MaxAge,
		max(c.MaxPerSubject, 0), max(c.MaxMsgSize, 0), c.DiscardsNew(), c.Sealed, c.DenyDelete, len(c.Sources),
		c.Mirror != nil, c.Description)
}

// LastingSettings returns the JSON values of the settings that only an update may change, beyond those in
// [StreamConfig.ComparisonKey]. Settings that are off are omitted. Use it only to compare two configurations that a
// server has returned, because it depends on the server's defaults and encoding.
func (c *StreamConfig) LastingSettings() map[string]string {
	settings := c.Options()
	delete(settings, "placement")     // a move changes it
	delete(settings, "mirror_direct") // a mirror takes it from its origin
	settings["duplicate_window"] = strconv.FormatInt(c.DuplicateWindow, 10)
	var metadata map[string]string
	_ = json.Unmarshal(c.Fields["metadata"], &metadata) // the field is optional
	for key, value := range metadata {
		if !isServerMetadata(key) {
			settings["metadata."+key] = value
		}
	}
	return settings
}

// isServerMetadata reports whether nats-server or membershipd sets a key of a stream's or a consumer's metadata.
func isServerMetadata(key string) bool {
	return strings.HasPrefix(key, "_nats") || strings.HasPrefix(key, "unibus.") || strings.HasPrefix(key, "membershipd.")
}

// WhyInvalid returns why a server must reject the configuration. It returns "" if it finds no reason,
// which does not prove that the configuration is valid.
func (c *StreamConfig) WhyInvalid() string {
	const maxReplicas = 5
	switch {
	case c.Replicas > maxReplicas || strings.HasPrefix(string(c.Fields["num_replicas"]), "-"):
		return "fewer replicas than one, or more than five"
	case c.MaxAge < 0 || c.DuplicateWindow < 0:
		return "a negative duration"
	case c.NewPerSubject && (!c.DiscardsNew() || c.MaxPerSubject <= 0):
		return "discard_new_per_subject without its limit or policy"
	case c.Mirror != nil && (len(c.Sources) > 0 || len(c.Subjects) > 0):
		return "a mirror with subjects or sources"
	case !ValidFilters(c.Subjects...):
		return "an invalid subject"
	}
	return ""
}

// ForbidsUpdateTo reports whether an update from c to next changes an immutable setting, so that a server
// must reject it.
func (c *StreamConfig) ForbidsUpdateTo(next *StreamConfig) bool {
	switch {
	case c.Storage != next.Storage,
		(c.Retention == WorkQueue) != (next.Retention == WorkQueue),
		c.Sealed && !next.Sealed,
		c.DenyDelete && !next.DenyDelete,
		c.AllowTTL && !next.AllowTTL,
		c.AllowCounter != next.AllowCounter,
		c.Mirror == nil && next.Mirror != nil:
		return true
	}
	return false
}

// Origins returns the mirror or the sources.
func (c *StreamConfig) Origins() []Source {
	if c.Mirror != nil {
		return []Source{*c.Mirror}
	}
	return c.Sources
}

// ID returns the source's name, filters and destinations, as they appear in the Nats-Stream-Source
// header.
func (src Source) ID() string {
	if len(src.Transforms) == 0 {
		return src.Name + " " + cmp.Or(src.Filter, ">") + " >"
	}
	var from, to []string
	for _, t := range src.Transforms {
		from, to = append(from, cmp.Or(t.Src, ">")), append(to, cmp.Or(t.Dest, ">"))
	}
	return src.Name + " " + strings.Join(from, "\f") + " " + strings.Join(to, "\f")
}

// Selects returns the subject under which the source copies a message, and whether it copies the
// message at all.
func (src Source) Selects(subject string) (string, bool) {
	for _, t := range src.Transforms {
		if to, ok := t.Apply(subject); ok {
			return to, true
		}
	}
	return subject, len(src.Transforms) == 0 && history.Matches(cmp.Or(src.Filter, ">"), subject)
}
