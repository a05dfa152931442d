// Package story provides short, fixed sequences of JetStream calls, and a client that makes and records them.
//
// Each story is built so that applying its calls a second time, with the stream's final configuration and a later
// clock, would leave different messages. A server that wrongly replays its Raft log after a restart therefore ends
// up with the wrong contents. For example, "limit-change" publishes two messages to keep and four to purge, purges
// those, and then sets max_msgs to 3. A replay under that limit evicts the two messages that should stay.
//
// Callers restart nodes during or after a story, and compare [Stream.ReadReplica] for each node with [Story.Want].
package story

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

type config = jetstream.StreamConfig

// A Story is a sequence of calls to one stream, with the messages that the stream must hold afterwards.
type Story struct {
	Name         string // the stream's name, and the first token of its subjects
	Claim        string // what the story shows, as a sentence for the report
	config       config
	calls        []call
	wantSubjects map[uint64]string // the final messages' subjects without the first token, by sequence
}

// All lists the stories.
func All() []Story {
	return []Story{{
		Name: "limit-change", Claim: "A limit that is set after a purge is not applied retroactively",
		calls:        []call{put("keep", 2), put("junk", 4), purge("junk", 0), update(func(c *config) { c.MaxMsgs = 3 })},
		wantSubjects: map[uint64]string{1: "keep", 2: "keep"},
	}, {
		Name: "limit-forgotten", Claim: "Messages that a limit removed do not reappear after the limit is raised",
		config:       config{MaxMsgs: 1},
		calls:        []call{put("x", 2), update(func(c *config) { c.MaxMsgs = 10 })},
		wantSubjects: map[uint64]string{2: "x"},
	}, {
		Name: "sealed-purge", Claim: "Messages that were purged before the stream was sealed do not reappear",
		calls:        []call{put("secret", 1), purge("", 0), put("keep", 1), update(func(c *config) { c.Sealed = true })},
		wantSubjects: map[uint64]string{2: "keep"},
	}, {
		Name: "purge-keep", Claim: "A purge with keep set to 2 always keeps the same two messages",
		calls:        []call{put("x", 4), purge("", 2), put("x", 1)},
		wantSubjects: map[uint64]string{3: "x", 4: "x", 5: "x"},
	}, {
		Name: "transform-change", Claim: "A new subject transform does not change the subjects of stored messages",
		calls: []call{put("x", 2), update(func(c *config) {
			c.SubjectTransform = &jetstream.SubjectTransformConfig{Source: c.Name + ".>", Destination: c.Name + ".v2.>"}
		}), put("x", 1)},
		wantSubjects: map[uint64]string{1: "x", 2: "x", 3: "v2.x"},
	}, {
		Name: "delete-ahead", Claim: "A rejected deletion of a future sequence removes no message",
		calls:        []call{put("x", 1), refusedDelete(3), put("x", 3)},
		wantSubjects: map[uint64]string{1: "x", 2: "x", 3: "x", 4: "x"},
	}, {
		Name: "ttl-evicts", Claim: "Expired messages do not evict live messages from a subject that is at its limit",
		config: config{MaxMsgsPerSubject: 2, AllowMsgTTL: true},
		calls: []call{put("a", 1), put("b", 1), putTTL("a", "1s"), putTTL("b", "1s"), expireTo(2),
			put("a", 1), put("b", 1)},
		wantSubjects: map[uint64]string{1: "a", 2: "b", 5: "a", 6: "b"},
	}, {
		Name: "never-expires", Claim: "Messages with the TTL 'never' outlive the stream's max_age",
		config: config{MaxAge: time.Second, AllowMsgTTL: true},
		calls: []call{put("x", 1), putTTL("old", "never"), expireTo(1),
			putTTL("new", "never"), putTTL("new", "never")},
		wantSubjects: map[uint64]string{2: "old", 3: "new", 4: "new"},
	}, {
		Name: "hot-key", Claim: "Overwriting one key does not evict other keys from a bucket with max_bytes",
		config: config{MaxMsgsPerSubject: 1, MaxBytes: 500, Discard: jetstream.DiscardNew, AllowRollup: true,
			DenyDelete: true},
		calls:        []call{put("cold", 1), put("hot", 11), put("hot", 1)},
		wantSubjects: map[uint64]string{1: "cold", 13: "hot"},
	}}
}
