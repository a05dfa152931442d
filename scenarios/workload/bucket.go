package workload

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// Buckets and object stores are streams underneath. This file derives those streams' configurations as nats.go
// does in prepareKeyValueConfig and CreateObjectStore, which cannot be called without a server. The harness can then
// create and check them like any other stream. -1 means unlimited.

// BucketConfig is the configuration of a key-value bucket or an object store.
type BucketConfig jetstream.KeyValueConfig

var bucketName = regexp.MustCompile(`^[a-zA-Z0-9_-]+$`)

// KeyValue returns the configuration of the stream that a client library creates for a key-value bucket.
func (b BucketConfig) KeyValue() (jetstream.StreamConfig, error) {
	const prefix = "KV_"
	keys := func(bucket string) string { return "$KV." + bucket + ".>" }
	c, err := b.stream(prefix)
	if b.History > jetstream.KeyValueMaxHistory {
		return c, fmt.Errorf("history is %d, and the limit is %d", b.History, jetstream.KeyValueMaxHistory)
	}
	c.MaxMsgsPerSubject = max(1, int64(b.History))
	c.MaxMsgSize = cmp.Or(b.MaxValueSize, -1)
	c.AllowMsgTTL, c.SubjectDeleteMarkerTTL = b.LimitMarkerTTL != 0, b.LimitMarkerTTL
	c.DenyDelete = true
	c.RePublish = b.RePublish
	if b.Mirror != nil {
		c.Mirror, c.MirrorDirect = new(*b.Mirror), true
		c.Mirror.Name = prefix + strings.TrimPrefix(b.Mirror.Name, prefix)
	} else {
		c.Subjects = []string{keys(b.Bucket)}
	}
	for _, source := range b.Sources {
		s := *cmp.Or(source, &jetstream.StreamSource{}) // a copy; the source may be nil
		// Unless the user gave transforms, the source names a bucket, whose keys are mapped into this bucket's
		// subjects.
		if len(s.SubjectTransforms) == 0 {
			origin := strings.TrimPrefix(s.Name, prefix)
			s.Name = prefix + origin
			if origin != b.Bucket {
				s.SubjectTransforms = []jetstream.SubjectTransformConfig{{Source: keys(origin), Destination: keys(b.Bucket)}}
			}
		}
		c.Sources = append(c.Sources, &s)
	}
	return c, err
}

// ObjectStore returns the configuration of the stream that a client library creates for an object store.
func (b BucketConfig) ObjectStore() (jetstream.StreamConfig, error) {
	c, err := b.stream("OBJ_")
	hasValueOptions := b.History != 0 || b.MaxValueSize != 0 || b.LimitMarkerTTL != 0
	hasCopyOptions := b.RePublish != nil || b.Mirror != nil || len(b.Sources) > 0
	if hasValueOptions || hasCopyOptions {
		return c, fmt.Errorf("%s is an object store: it has no history, value size, markers, republish, mirror or sources; "+
			"remove these settings", b.Bucket)
	}
	// An object's chunks are stored under C, and its metadata under M.
	c.Subjects = []string{"$O." + b.Bucket + ".C.>", "$O." + b.Bucket + ".M.>"}
	return c, err
}

// stream returns the stream settings that key-value buckets and object stores have in common.
func (b BucketConfig) stream(prefix string) (jetstream.StreamConfig, error) {
	c := jetstream.StreamConfig{
		Name: prefix + b.Bucket, Description: b.Description, Storage: b.Storage, Replicas: max(1, b.Replicas),
		Placement: b.Placement, MaxAge: b.TTL, MaxBytes: cmp.Or(b.MaxBytes, -1), Discard: jetstream.DiscardNew,
		AllowRollup: true, AllowDirect: true,
	}
	if b.Compression {
		c.Compression = jetstream.S2Compression
	}
	if !bucketName.MatchString(b.Bucket) {
		return c, fmt.Errorf("%q cannot name a bucket: use letters, digits, _ and -", b.Bucket)
	}
	return c, nil
}
