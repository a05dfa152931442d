package streams

import (
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// The control plane's buckets.
const (
	BucketUsers    = "UNIBUS_users"
	BucketRoles    = "UNIBUS_roles"
	BucketRooms    = "UNIBUS_rooms"
	BucketMembers  = "UNIBUS_members"
	BucketNodes    = "UNIBUS_nodes"
	BucketSettings = "UNIBUS_settings"
	// AuditStream holds a record of every change.
	AuditStream = "UNIBUS_AUDIT"
)

const (
	auditPrefix   = "unibus.audit." // followed by the bucket without its prefix
	auditSubjects = auditPrefix + ">"
	// FenceSettings belongs to the settings' stream but is no key of the bucket. A write to it
	// proves that the stream has a quorum.
	FenceSettings = "unibus.fence.settings"

	auditMaxBytes    = 64 << 20
	dedupeWindow     = 2 * time.Minute
	nodeRecordMaxAge = time.Hour // a node that is gone for longer is forgotten
	maxValue         = 64 << 10
)

// BucketSpec holds the settings in which buckets differ.
type BucketSpec struct {
	name     string
	history  int64
	MaxBytes int64 // reserved on every node with a replica
	maxAge   time.Duration
	extra    []string // subjects beside the keys
}

// BucketSpecs lists the control plane's buckets.
var BucketSpecs = []BucketSpec{
	{name: BucketUsers, history: 8, MaxBytes: 96 << 20},
	{name: BucketRoles, history: 16, MaxBytes: 8 << 20},
	{name: BucketRooms, history: 8, MaxBytes: 32 << 20},
	{name: BucketMembers, history: 8, MaxBytes: 96 << 20},
	{name: BucketNodes, history: 2, MaxBytes: 8 << 20, maxAge: nodeRecordMaxAge},
	{name: BucketSettings, history: 16, MaxBytes: 16 << 20, extra: []string{FenceSettings}},
}

// History returns how many revisions of a key a bucket keeps.
func History(bucket string) int {
	i := slices.IndexFunc(BucketSpecs, func(b BucketSpec) bool { return b.name == bucket })
	return int(BucketSpecs[i].history)
}

// AuditedBuckets are the buckets whose changes go into the audit trail. The bucket of nodes does
// not: nodes refresh their records every second.
var AuditedBuckets = []string{BucketSettings, BucketUsers, BucketRoles, BucketRooms, BucketMembers}

// AuditSubject returns the subject of a bucket's audit records.
func AuditSubject(bucket string) string { return auditPrefix + strings.TrimPrefix(bucket, "UNIBUS_") }

// BucketStream returns the name of a bucket's stream.
func BucketStream(bucket string) string { return "KV_" + bucket }

// KeySubject returns the subject of a bucket's key.
func KeySubject(bucket, key string) string {
	return "$KV." + bucket + "." + key
}

// Stream is one of the control plane's streams: a bucket or the audit stream.
type Stream struct {
	Label  string // for people
	Name   string
	Audit  bool
	Config func(replicas int) jetstream.StreamConfig
}

// All returns the buckets' streams and the audit stream.
func All() []Stream {
	var all []Stream
	for _, b := range BucketSpecs {
		all = append(all, Stream{Label: b.name, Name: BucketStream(b.name), Config: b.streamConfig})
	}
	return append(all, Stream{Label: AuditStream, Name: AuditStream, Audit: true, Config: AuditConfig})
}

// ReservedBytes returns how much of each node's store the control plane reserves.
func ReservedBytes() (bytes int64) {
	for _, a := range All() {
		bytes += a.Config(1).MaxBytes
	}
	return bytes
}

// streamConfig differs from that of other key-value buckets in two settings. Direct gets are off,
// because a follower that is behind could answer them. Roll-ups are off, because the header
// `Nats-Rollup: all` on any key would erase the bucket.
func (b BucketSpec) streamConfig(replicas int) jetstream.StreamConfig {
	window := dedupeWindow
	if b.maxAge > 0 {
		window = min(window, b.maxAge)
	}
	return jetstream.StreamConfig{
		Name:              BucketStream(b.name),
		Description:       "unibus control plane",
		Subjects:          append([]string{KeySubject(b.name, ">")}, b.extra...),
		Retention:         jetstream.LimitsPolicy,
		Discard:           jetstream.DiscardNew,
		Storage:           jetstream.FileStorage,
		Replicas:          replicas,
		MaxMsgsPerSubject: b.history,
		MaxBytes:          b.MaxBytes,
		MaxAge:            b.maxAge,
		MaxMsgSize:        maxValue,
		MaxMsgs:           -1,
		MaxConsumers:      -1,
		Duplicates:        window,
		DenyDelete:        true,
		AllowRollup:       false,
		AllowDirect:       false,

		AllowAtomicPublish: b.name == BucketUsers, // for imports
	}
}

// AuditConfig returns the settings of the audit stream.
func AuditConfig(replicas int) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name:         AuditStream,
		Description:  "unibus audit trail",
		Subjects:     []string{auditSubjects},
		Retention:    jetstream.LimitsPolicy,
		Discard:      jetstream.DiscardOld,
		Storage:      jetstream.FileStorage,
		Replicas:     replicas,
		MaxBytes:     auditMaxBytes,
		MaxMsgSize:   maxValue,
		MaxMsgs:      -1,
		MaxConsumers: -1,
		Duplicates:   dedupeWindow,
		DenyDelete:   true,
		DenyPurge:    true,
		AllowDirect:  false,

		AllowAtomicPublish: true, // for the records of an import
	}
}
