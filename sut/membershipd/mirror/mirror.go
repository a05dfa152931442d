// Package mirror copies streams to a cluster at another site, and puts a copy in the place of a
// stream whose site is gone.
//
// At the first site an administrator creates a consumer that has the name of the second site. It
// delivers to a subject that only this site receives (see [access.SitePermissions]). The mirror is a
// stream of the second site, and an ordinary one for nats-server.
package mirror

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// Keys of a mirror's metadata.
const (
	original        = "unibus.original" // the configuration of the stream at the first site, as JSON
	originalSources = "unibus.sources"  // the names of that stream's sources, separated by spaces
)

const (
	// heartbeat is the only one that nats-server accepts for mirrors.
	heartbeat = time.Second
	// maxAckPending is how many messages can be on their way. At 100 ms between the sites, this allows
	// some 100,000 messages a second.
	maxAckPending = 20_000
	// silence is how long a mirror may hear nothing of its stream. It gets a heartbeat every second.
	silence = 5 * time.Second
)

// Errors that callers test for.
var (
	ErrUnsupported = errors.New("the stream cannot be mirrored")
	ErrNoMirror    = errors.New("the stream is no mirror")
)

// Prepare lets a site receive a stream of this cluster. It returns the configuration of the mirror,
// for the second site. js belongs to an administrator, cluster is the name of this cluster.
func Prepare(ctx context.Context, js jetstream.JetStream, cluster, stream, site string) (c jetstream.StreamConfig,
	err error) {
	if err := access.CheckName("site", site); err != nil {
		return c, err
	}
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return c, fmt.Errorf("look up the stream %s: %w", stream, err)
	}
	if c, err = configuration(s.CachedInfo().Config); err != nil {
		return c, err
	}
	to := access.MirrorSubject(site, stream)
	if _, err := js.CreateOrUpdatePushConsumer(ctx, stream, jetstream.ConsumerConfig{
		Durable: site, Description: "mirror at the site " + site, DeliverSubject: to,
		AckPolicy: jetstream.AckFlowControlPolicy, MaxAckPending: maxAckPending, FlowControl: true, IdleHeartbeat: heartbeat,
	}); err != nil {
		return c, fmt.Errorf("create the consumer %s of %s: %w", site, stream, err)
	}
	c.Mirror = &jetstream.StreamSource{
		Name: stream, External: &jetstream.ExternalStream{APIPrefix: "$JS." + cluster + ".API"},
		Consumer: &jetstream.StreamConsumerSource{Name: site, DeliverSubject: to},
	}
	return c, nil
}

// configuration returns that of a mirror, without its origin. It keeps the limits, so that the
// mirror drops old messages as the stream does. What a mirror cannot have is in the metadata, until
// [Promote].
func configuration(of jetstream.StreamConfig) (c jetstream.StreamConfig, err error) {
	switch {
	case of.Mirror != nil:
		return c, fmt.Errorf("%w: %s is a mirror itself", ErrUnsupported, of.Name)
	case of.Retention != jetstream.LimitsPolicy:
		return c, fmt.Errorf("%w: %s deletes messages once they are consumed, and a mirror would keep them",
			ErrUnsupported, of.Name)
	case of.AllowMsgCounter:
		return c, fmt.Errorf("%w: %s has counters, which nats-server does not mirror", ErrUnsupported, of.Name)
	}
	metadata := map[string]string{}
	for _, source := range of.Sources {
		metadata[originalSources] = strings.TrimSpace(metadata[originalSources] + " " + source.Name)
	}
	of.Placement, of.Sources = nil, nil // they name servers and streams of the first site
	of.FirstSeq = 0                     // the mirror has messages
	of.Metadata = maps.Clone(of.Metadata)
	maps.DeleteFunc(of.Metadata, func(key, _ string) bool { return strings.HasPrefix(key, "_nats.") })
	b, err := json.Marshal(of)
	if err != nil {
		return c, err
	}
	metadata[original] = string(b)
	return jetstream.StreamConfig{
		Name: of.Name, Description: of.Description, Storage: of.Storage, Replicas: of.Replicas, Compression: of.Compression,
		MaxMsgs: of.MaxMsgs, MaxBytes: of.MaxBytes, MaxAge: of.MaxAge, MaxMsgsPerSubject: of.MaxMsgsPerSubject,
		MaxMsgSize: of.MaxMsgSize, MaxConsumers: of.MaxConsumers, AllowDirect: of.AllowDirect, AllowMsgTTL: of.AllowMsgTTL,
		PersistMode: of.PersistMode,
		Metadata:    metadata,
	}, nil
}

// Promote makes a mirror an ordinary stream, with the configuration that the stream at the first
// site had. Clients can then publish to it. Promote does not check that the first
// site is lost; see [CheckOriginLost].
func Promote(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
	info, err := lookUp(ctx, js, stream)
	if err != nil {
		return nil, err
	}
	now := info.Config
	var c jetstream.StreamConfig
	if err := json.Unmarshal([]byte(now.Metadata[original]), &c); err != nil {
		return nil, fmt.Errorf("%s was not made by this command: remove its mirror setting with \"nats stream edit\": %w",
			stream, err)
	}
	c.Replicas = now.Replicas
	s, err := js.UpdateStream(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("promote %s: %w", stream, err)
	}
	return s.CachedInfo(), nil
}

// lookUp returns the state of a stream that must be a mirror.
func lookUp(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return nil, fmt.Errorf("look up the stream %s: %w", stream, err)
	}
	if s.CachedInfo().Config.Mirror == nil {
		return nil, fmt.Errorf("%w: %s", ErrNoMirror, stream)
	}
	return s.CachedInfo(), nil
}

// OriginSources returns the names of the sources that the mirrored stream had when the mirror was added. [Promote]
// drops them.
func OriginSources(ctx context.Context, js jetstream.JetStream, stream string) ([]string, error) {
	info, err := lookUp(ctx, js, stream)
	if err != nil {
		return nil, err
	}
	return strings.Fields(info.Config.Metadata[originalSources]), nil
}

// Mirror is one end of a mirror.
type Mirror struct {
	Stream string `json:"stream"`
	// Site is where the mirror is, or "" if it is here.
	Site string `json:"site,omitempty"`
	// Behind counts the messages that the first site has not sent yet. A mirror tells what it last heard.
	Behind    uint64 `json:"behind"`
	Connected bool   `json:"connected"`
	LastTime  string `json:"last_time,omitempty"` // of the mirror's newest message, if it is here
}

// List returns the mirrors of this cluster's streams at other sites, and those of other sites'
// streams here.
func List(ctx context.Context, js jetstream.JetStream) ([]Mirror, error) {
	var all []Mirror
	streams := js.ListStreams(ctx)
	for i := range streams.Info() {
		name := i.Config.Name
		if m := i.Mirror; m != nil && i.Config.Metadata[original] != "" {
			all = append(all, Mirror{Stream: name, Behind: m.Lag, Connected: heardWithin(m, silence),
				LastTime: i.State.LastTime.UTC().Format(time.RFC3339)})
			continue
		}
		s, err := js.Stream(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("look up the stream %s: %w", name, err)
		}
		consumers := s.ListConsumers(ctx)
		for c := range consumers.Info() {
			if c.Config.DeliverSubject == access.MirrorSubject(c.Name, name) {
				all = append(all, Mirror{Stream: name, Site: c.Name, Connected: c.PushBound,
					Behind: i.State.LastSeq - min(i.State.LastSeq, c.Delivered.Stream)})
			}
		}
		if err := consumers.Err(); err != nil {
			return nil, fmt.Errorf("list the consumers of %s: %w", name, err)
		}
	}
	if err := streams.Err(); err != nil {
		return nil, fmt.Errorf("list the streams: %w", err)
	}
	slices.SortFunc(all, func(a, b Mirror) int {
		return cmp.Or(strings.Compare(a.Stream, b.Stream), strings.Compare(a.Site, b.Site))
	})
	return all, nil
}
