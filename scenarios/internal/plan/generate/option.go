package generate

import (
	"cmp"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
)

// This file picks random stream configurations for the workload that sends random requests. Each option is a feature,
// and a run enables only a few features. The order of the options and of the random calls determines what a stored
// seed replays.

type config = jetstream.StreamConfig

// An option is a feature that sets fields of a stream configuration.
type option struct {
	Feature
	set func(*actor, *config)
	// unset turns the option off in an update. It is nil if updates never do that, mostly as servers reject it.
	unset func(*config)
	fixed bool // set only when the stream is created
}

const (
	// The nats-server releases that introduced features; see Feature.Since.
	v210 = "v2.10.0"
	v211 = "v2.11.0"
	v212 = "v2.12.0"
	v215 = "v2.15.0"
	// smallBlockLimit is a max_bytes just low enough for a file store to use blocks of smallBlockSize. If the limit is
	// raised later, the store keeps that block size until it restarts.
	smallBlockLimit = 127_000
	smallBlockSize  = 32_000
)

func streamOptions() []option { return append(limitOptions(), otherOptions()...) }

// limitOptions returns the options that limit a stream or remove its messages. The limits are low enough to be
// reached in a short run. oneOf picks one of its arguments at random, so a repeated value is more likely.
func limitOptions() []option {
	return []option{{
		Feature: Feature{Name: "max_msgs", Doc: "streams keep few messages", Weight: 2},
		set:     func(a *actor, c *config) { c.MaxMsgs = oneOf[int64](a, 1, 3, 10, 25) },
		unset:   func(c *config) { c.MaxMsgs = 0 },
	}, {
		Feature: Feature{Name: "max_bytes", Doc: "streams keep few bytes"},
		set: func(a *actor, c *config) {
			c.MaxBytes = oneOf[int64](a, 700, 2000, 6000)
			if a.featureEnabled("blocks") { // that feature publishes larger messages
				c.MaxBytes = oneOf[int64](a, 40_000, 80_000, smallBlockLimit)
			}
		},
		unset: func(c *config) { c.MaxBytes = 0 },
	}, {
		Feature: Feature{Name: "max_age", Doc: "messages expire within seconds", Weight: 2},
		set: func(a *actor, c *config) {
			c.MaxAge = oneOf[time.Duration](a, 300, 1000, 3000, 10_000) * time.Millisecond
		},
		unset: func(c *config) { c.MaxAge = 0 },
	}, {
		Feature: Feature{Name: "max_msgs_per_subject", Doc: "streams keep few messages of each subject", Weight: 3},
		set:     func(a *actor, c *config) { c.MaxMsgsPerSubject = oneOf[int64](a, 1, 1, 2, 5) },
		unset:   func(c *config) { c.MaxMsgsPerSubject = 0 },
	}, {
		Feature: Feature{Name: "max_msg_size", Doc: "streams refuse large messages"},
		set:     func(a *actor, c *config) { c.MaxMsgSize = oneOf[int32](a, 200, 620, 7000) },
		unset:   func(c *config) { c.MaxMsgSize = 0 },
	}, {
		Feature: Feature{Name: "discard_new", Doc: "full streams refuse messages", Weight: 2},
		set: func(a *actor, c *config) {
			c.Discard = jetstream.DiscardNew
			if c.MaxBytes <= 0 { // the stream needs some limit to become full
				c.MaxMsgs = cmp.Or(c.MaxMsgs, oneOf[int64](a, 5, 15, 40))
			}
		},
		unset: func(c *config) { c.Discard = jetstream.DiscardOld },
	}, {
		Feature: Feature{Name: "discard_new_per_subject", Doc: "full subjects refuse messages",
			Needs: []string{"max_msgs_per_subject"}},
		set:   func(_ *actor, c *config) { c.Discard, c.DiscardNewPerSubject = jetstream.DiscardNew, true },
		unset: func(c *config) { c.DiscardNewPerSubject = false },
	}, {
		Feature: Feature{Name: "interest", Doc: "streams keep messages until all consumers have them", Weight: 3},
		set:     func(_ *actor, c *config) { c.Retention = jetstream.InterestPolicy },
		unset:   func(c *config) { c.Retention = jetstream.LimitsPolicy },
	}, {
		Feature: Feature{Name: "workqueue", Doc: "streams keep messages until one consumer has them", Weight: 3},
		set:     func(_ *actor, c *config) { c.Retention = jetstream.WorkQueuePolicy },
		fixed:   true,
	}, {
		Feature: Feature{Name: "rollup", Doc: "a message replaces those of its subject or stream"},
		set:     func(_ *actor, c *config) { c.AllowRollup = true },
		unset:   func(c *config) { c.AllowRollup = false },
	}, {
		Feature: Feature{Name: "msg_ttl", Doc: "messages have their own time to live", Since: v211, Weight: 2},
		set:     func(_ *actor, c *config) { c.AllowMsgTTL = true },
	}, {
		Feature: Feature{Name: "delete_markers", Doc: "a marker replaces the last message of a subject when it expires",
			Since: v211, Needs: []string{"msg_ttl", "max_age"}},
		set:   func(a *actor, c *config) { c.SubjectDeleteMarkerTTL = oneOf(a, time.Second, 3*time.Second, time.Hour) },
		unset: func(c *config) { c.SubjectDeleteMarkerTTL = 0 },
	}, {
		Feature: Feature{Name: "max_consumers", Doc: "streams allow few consumers"},
		set:     func(a *actor, c *config) { c.MaxConsumers = oneOf(a, 1, 2, 3) },
		fixed:   true,
	}, {
		Feature: Feature{Name: "consumer_limits", Doc: "streams limit the options of their consumers", Since: v210},
		set: func(a *actor, c *config) {
			c.ConsumerLimits = jetstream.StreamConsumerLimits{MaxAckPending: oneOf(a, 5, 1000),
				InactiveThreshold: oneOf(a, 0, time.Hour)}
		},
		unset: func(c *config) { c.ConsumerLimits = jetstream.StreamConsumerLimits{} },
	}}
}

func otherOptions() []option {
	return []option{{
		Feature: Feature{Name: "memory", Doc: "streams are kept in memory", Weight: 3},
		set:     func(_ *actor, c *config) { c.Storage = jetstream.MemoryStorage },
		fixed:   true,
	}, {
		Feature: Feature{Name: "replicas", Doc: "streams have from one to five replicas, and not always three", Weight: 3},
		set:     func(a *actor, c *config) { c.Replicas = a.anyReplicas() },
		fixed:   true, // the "scale" feature changes it later
	}, {
		Feature: Feature{Name: "placement", Doc: "streams name their cluster"},
		set: func(a *actor, c *config) {
			c.Placement = &jetstream.Placement{}
			if a.env.Scope() == (workload.Scope{}) { // the default site and account
				c.Placement.Cluster = a.conn().ConnectedClusterName()
			}
		},
		unset: func(c *config) { c.Placement = nil },
	}, {
		Feature: Feature{Name: "persist_async", Doc: "streams with one replica acknowledge before they write",
			Since: v212},
		set: func(a *actor, c *config) {
			if a.oneIn(2) {
				c.PersistMode = jetstream.AsyncPersistMode
				c.Replicas = 1
			}
		},
		fixed: true,
	}, {
		// Rare, because crashes and write errors damage the compressed blocks of v2.15.3.
		Feature: Feature{Name: "compression", Doc: "full blocks are compressed", Since: v210, Weight: 0.4,
			Needs: []string{"blocks"}},
		set:   func(_ *actor, c *config) { c.Compression = jetstream.S2Compression },
		unset: func(c *config) { c.Compression = jetstream.NoCompression },
	}, {
		Feature: Feature{Name: "first_seq", Doc: "streams do not begin at sequence 1", Since: v210},
		set:     func(a *actor, c *config) { c.FirstSeq = oneOf[uint64](a, 2, 1000, 1<<32-5) }, // soon passes 2^32
		fixed:   true,
	}, {
		Feature: Feature{Name: "duplicate_window", Doc: "streams soon forget the ids of messages",
			Needs: []string{"msg_id"}},
		set:   func(a *actor, c *config) { c.Duplicates = oneOf[time.Duration](a, 200, 1000, 5000) * time.Millisecond },
		unset: func(c *config) { c.Duplicates = 0 },
	}, {
		Feature: Feature{Name: "subjects", Doc: "streams listen on several subjects, and edits change them"},
		set: func(a *actor, c *config) {
			if len(c.Subjects) > 0 { // a mirror, for example, has none
				c.Subjects = []string{c.Name + ".a.*", c.Name + ".b.*", c.Name + ".c.*"}[:2+a.rand.IntN(2)]
			}
		},
	}, {
		Feature: Feature{Name: "subject_transform", Doc: "streams store some messages under another subject",
			Since: v210},
		set: func(_ *actor, c *config) {
			c.SubjectTransform = &jetstream.SubjectTransformConfig{Source: c.Name + ".b.>", Destination: c.Name + ".c.>"}
		},
		unset: func(c *config) { c.SubjectTransform = nil },
	}, {
		Feature: Feature{Name: "allow_direct", Doc: "every replica answers reads", Weight: 3},
		set:     func(_ *actor, c *config) { c.AllowDirect = true },
		unset:   func(c *config) { c.AllowDirect = false },
	}, {
		Feature: Feature{Name: "deny", Doc: "streams refuse deletes or purges", Needs: []string{"delete_msg", "purge"}},
		set: func(a *actor, c *config) {
			c.DenyDelete = c.DenyDelete || a.oneIn(2)
			c.DenyPurge = c.DenyPurge || a.oneIn(2)
		},
	}, {
		Feature: Feature{Name: "metadata", Doc: "streams have a description and metadata", Since: v210},
		set: func(a *actor, c *config) {
			c.Description, c.Metadata = a.uniqueID(), map[string]string{"by": a.uniqueID()}
		},
		unset: func(c *config) { c.Description, c.Metadata = "", nil },
	}}
}

func optionFeatures() (all []Feature) {
	for _, o := range streamOptions() {
		all = append(all, o.Feature)
	}
	return all
}

// randomStreamConfig returns a random configuration for a stream with a new name.
func (a *actor) randomStreamConfig() jetstream.StreamConfig {
	return a.randomConfigNamed(a.newName("S"))
}

// randomConfigNamed returns a random stream configuration with at most five of the enabled options. The options may
// conflict; see dropConflictingOptions.
func (a *actor) randomConfigNamed(name string) config {
	c := config{Name: name, Subjects: []string{name + ".>"}, Replicas: a.defaultReplicas()}
	// sometimesUse applies an enabled feature three times in four.
	options := slices.DeleteFunc(streamOptions(), func(o option) bool { return !a.sometimesUse(o.Name) })
	for limit := 2 + a.rand.IntN(4); len(options) > limit; { // the tightest limit would hide the others
		i := a.rand.IntN(len(options))
		options = slices.Delete(options, i, i+1)
	}
	for _, o := range options {
		o.set(a, &c)
	}
	for _, area := range a.areas {
		if area.onNewConfig != nil {
			area.onNewConfig(a, &c)
		}
	}
	return c
}

// dropConflictingOptions adjusts c so that it has no combination of options that the server rejects. It mirrors
// the rules in the server's checkStreamCfg.
func dropConflictingOptions(c *config) {
	if c.Mirror != nil {
		c.Subjects = nil
		c.Sources = nil
		c.SubjectTransform = nil
		c.FirstSeq = 0
		c.SubjectDeleteMarkerTTL = 0
		c.AllowMsgCounter = false
		c.AllowAtomicPublish = false
		c.AllowBatchPublish = false
	}
	if c.Mirror != nil || len(c.Sources) > 0 || c.AllowMsgCounter {
		c.AllowMsgSchedules = false
	}
	if c.AllowMsgCounter {
		c.Retention = jetstream.LimitsPolicy
		c.AllowMsgTTL = false
		c.SubjectDeleteMarkerTTL = 0
	}
	if c.AllowMsgCounter || c.AllowMsgSchedules {
		c.Discard = jetstream.DiscardOld
	}
	if c.Discard != jetstream.DiscardNew || c.MaxMsgsPerSubject <= 0 {
		c.DiscardNewPerSubject = false
	}
	if c.SubjectDeleteMarkerTTL > 0 {
		c.AllowMsgTTL = true
	}
	if c.SubjectDeleteMarkerTTL > 0 || c.AllowMsgSchedules {
		c.AllowRollup = true
		c.DenyPurge = false
	}
	if c.DenyPurge {
		c.AllowRollup = false
	}
	if c.MaxAge > 0 {
		c.Duplicates = min(c.Duplicates, c.MaxAge)
	}
	if c.Storage != jetstream.FileStorage || c.Replicas > 1 {
		c.PersistMode = jetstream.DefaultPersistMode
	}
	if c.PersistMode == jetstream.AsyncPersistMode {
		c.AllowAtomicPublish = false
	}
}
