package workload

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// BucketConfig is the configuration of a key-value bucket or an object store.
type BucketConfig jetstream.KeyValueConfig

var bucketName = regexp.MustCompile(`^[a-zA-Z0-9_-]+$`)

// KeyValue returns the stream that clients create for a key-value bucket.
func (b BucketConfig) KeyValue() (jetstream.StreamConfig, error) {
	const prefix = "KV_"
	keys := func(bucket string) string { return "$KV." + bucket + ".>" }
	c, err := b.stream(prefix)
	if b.History > jetstream.KeyValueMaxHistory {
		return c, fmt.Errorf("history is %d, and the limit is %d", b.History, jetstream.KeyValueMaxHistory)
	}
	c.MaxMsgsPerSubject, c.MaxMsgSize = max(1, int64(b.History)), cmp.Or(b.MaxValueSize, -1)
	c.AllowMsgTTL, c.SubjectDeleteMarkerTTL = b.LimitMarkerTTL != 0, b.LimitMarkerTTL
	c.DenyDelete, c.RePublish = true, b.RePublish
	if b.Mirror != nil {
		c.Mirror, c.MirrorDirect = new(*b.Mirror), true
		c.Mirror.Name = prefix + strings.TrimPrefix(b.Mirror.Name, prefix)
	} else {
		c.Subjects = []string{keys(b.Bucket)}
	}
	for _, source := range b.Sources {
		s := *cmp.Or(source, &jetstream.StreamSource{})
		if origin := strings.TrimPrefix(s.Name, prefix); len(s.SubjectTransforms) == 0 {
			if s.Name = prefix + origin; origin != b.Bucket {
				s.SubjectTransforms = []jetstream.SubjectTransformConfig{{Source: keys(origin), Destination: keys(b.Bucket)}}
			}
		}
		c.Sources = append(c.Sources, &s)
	}
	return c, err
}

// ObjectStore returns the stream that clients create for an object store.
func (b BucketConfig) ObjectStore() (jetstream.StreamConfig, error) {
	c, err := b.stream("OBJ_")
	if b.History != 0 || b.MaxValueSize != 0 || b.LimitMarkerTTL != 0 || b.RePublish != nil || b.Mirror != nil ||
		len(b.Sources) > 0 {
		return c, fmt.Errorf("%s is an object store: it has no history, value size, markers, republish, mirror or sources",
			b.Bucket)
	}
	c.Subjects = []string{"$O." + b.Bucket + ".C.>", "$O." + b.Bucket + ".M.>"}
	return c, err
}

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
