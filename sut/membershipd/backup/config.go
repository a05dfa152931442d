package backup

import (
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// config has the settings of a stream that decide whether nats-server restores it.
type config struct {
	Name                 string               `json:"name"`
	Description          string               `json:"description"`
	Metadata             map[string]string    `json:"metadata"`
	Subjects             []string             `json:"subjects"`
	Storage              string               `json:"storage"`
	Retention            string               `json:"retention"`
	Replicas             int                  `json:"num_replicas"`
	Placement            *jetstream.Placement `json:"placement"`
	MaxAge               time.Duration        `json:"max_age"`
	MaxBytes             int64                `json:"max_bytes"`
	MaxMsgs              int64                `json:"max_msgs"`
	MaxMsgsPer           int64                `json:"max_msgs_per_subject"`
	MaxMsgSize           int64                `json:"max_msg_size"`
	MaxConsumers         int                  `json:"max_consumers"`
	AllowTTL             bool                 `json:"allow_msg_ttl"`
	AllowRollup          bool                 `json:"allow_rollup_hdrs"`
	Discard              string               `json:"discard"`
	DiscardNewPerSubject bool                 `json:"discard_new_per_subject"`
	Sealed               bool                 `json:"sealed"`
	Mirror               *origin              `json:"mirror"`
	Sources              []origin             `json:"sources"`
}

// origin is a stream that another one mirrors or sources.
type origin struct {
	Name        string                       `json:"name"`
	Filter      string                       `json:"filter_subject"`
	External    *server.ExternalStream       `json:"external"`
	Consumer    *server.StreamConsumerSource `json:"consumer"`
	OptStartSeq uint64                       `json:"opt_start_seq"`

	Transforms []server.SubjectTransformConfig `json:"subject_transforms"`
}

// state is what a stream holds.
type state struct {
	Messages uint64 `json:"messages"`
	Bytes    int64  `json:"bytes"`
	First    uint64 `json:"first_seq"`
	Last     uint64 `json:"last_seq"`

	FirstTime time.Time `json:"first_ts,omitzero"`
	LastTime  time.Time `json:"last_ts,omitzero"`
}

func (o origin) isExternal() bool { return o.External != nil }

// origins returns the streams of this account and domain that the stream copies.
func (c config) origins() []origin { return slices.DeleteFunc(c.allOrigins(), origin.isExternal) }

// allOrigins is like origins, but includes the streams of other accounts and domains.
func (c config) allOrigins() []origin {
	all := slices.Clone(c.Sources)
	if c.Mirror != nil {
		all = append(all, *c.Mirror)
	}
	return all
}

// stricterThan reports whether the stream copies the other one, but takes only smaller messages.
// nats-server does not create such a stream while the other one exists.
func (c config) stricterThan(other config) bool {
	return c.MaxMsgSize > 0 && c.MaxMsgSize < other.MaxMsgSize && c.copiesFrom(other)
}

func (c config) copiesFrom(other config) bool {
	return slices.ContainsFunc(c.origins(), func(o origin) bool { return o.Name == other.Name })
}

// cycle follows mirrors and sources as nats-server does when it creates the stream. It returns an error
// if the server would see a cycle, which it also does in some streams that only share an origin.
func (c config) cycle(find func(name string) (config, bool)) error {
	visited := map[string]bool{}
	for queue := []config{c}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		visited[at.Name] = true
		for _, o := range at.origins() {
			if !visited[o.Name] {
				if next, exists := find(o.Name); exists {
					queue = append(queue, next)
				}
			} else if at.Mirror != nil || o.Filter == "" || at.overlapsSubject(o.Filter) {
				return fmt.Errorf("stream %s mirrors or sources stream %s, which nats-server takes for a cycle: change or delete "+
					"one of them first", at.Name, o.Name)
			}
		}
	}
	return nil
}

// overlapsSubject reports whether a subject of the stream overlaps with this one.
func (c config) overlapsSubject(subject string) bool {
	return slices.ContainsFunc(c.Subjects, func(s string) bool { return server.SubjectsCollide(s, subject) })
}

// conflictsWith reports whether nats-server may refuse the stream while the other one exists, even if
// the other one is fenced.
func (c config) conflictsWith(other config) bool {
	return c.copiesFrom(other) || len(c.origins()) > 0 && len(other.origins()) > 0 // they may close a cycle
}

// relatedTo reports whether one of the streams copies the other, directly or through further streams.
// nats-server looks at no other streams when it creates or updates a stream. find returns false for a
// stream whose origins are unknown, which may then lead anywhere.
func (c config) relatedTo(other config, find func(name string) (config, bool)) bool {
	return c.leadsTo(other.Name, find) || other.leadsTo(c.Name, find)
}

func (c config) leadsTo(name string, find func(name string) (config, bool)) bool {
	visited := map[string]bool{}
	for queue := c.origins(); len(queue) > 0; queue = queue[1:] {
		at := queue[0].Name
		if visited[at] {
			continue
		}
		visited[at] = true
		next, known := find(at)
		if at == name || !known {
			return true
		}
		queue = append(queue, next.origins()...)
	}
	return false
}

// removesMessages reports whether messages can disappear without a request of an administrator.
func (c config) removesMessages() bool {
	return c.Retention != "limits" || c.MaxAge > 0 || c.MaxBytes > 0 || c.MaxMsgs > 0 || c.MaxMsgsPer > 0 ||
		c.AllowTTL || c.AllowRollup
}

// evicts reports whether a new message can remove others.
func (c config) evicts() bool {
	inStream := c.Discard != "new" && (c.MaxBytes > 0 || c.MaxMsgs > 0)
	inSubject := c.MaxMsgsPer > 0 && !c.DiscardNewPerSubject
	return inStream || inSubject || c.AllowRollup
}

func (c config) inMemory() bool { return c.Storage == "memory" }

// raisedLimits returns the limits that the copy exceeds, with values that admit it. A stream keeps its
// messages and consumers when these limits are lowered, but nats-server enforces them in a restore.
func (s Stream) raisedLimits() fields {
	f := fields{}
	if limit := s.config.MaxMsgSize; limit > 0 && s.maxMsgSize > limit {
		f["max_msg_size"] = s.maxMsgSize
	}
	if limit := s.config.MaxConsumers; limit > 0 && s.consumerCount > limit {
		f["max_consumers"] = s.consumerCount
	}
	if s.withoutMaxAge {
		f["max_age"] = 0
	}
	return f
}
