package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file fetches streams with their fence parsed, and sets and lifts fences. Package fence explains what a fence is
// and how membershipd enforces it. Plain nats-server does not enforce a fence, so callers check that it still stands.

// The nats-server releases that introduced features on which a move depends.
const (
	versionAnyFilter     = "v2.10" // a consumer's filter need not match the subjects of its stream
	versionConsumerPause = "v2.11" // consumers can be paused
	versionArchive       = "v2.15" // snapshots hold messages instead of files, and work for memory streams
)

// A clusterClient is a connection to the source or the target cluster.
type clusterClient struct {
	*control.Client
	version string    // nats-server version of the server that was connected at the start
	link    *downlink // limits the snapshot data in flight on this connection
}

// newClusterClient wraps c. It returns the zero value if c is nil.
func newClusterClient(c *control.Client) clusterClient {
	if c == nil {
		return clusterClient{}
	}
	return clusterClient{Client: c, version: c.Conn().ConnectedServerVersion(), link: &downlink{}}
}

func (c clusterClient) versionAtLeast(version string) bool {
	return release.AtLeast(c.version, version)
}

// splitStamp returns the stream's description without its stamp, and the stamp.
func (c config) splitStamp() (string, fence.Stamp) { return fence.CutStamp(c.Description, c.Metadata) }

// streamDetails is a stream as its leader describes it, with the fence separated from the
// configuration.
type streamDetails struct {
	RawConfig json.RawMessage            `json:"config"` // including any fence
	State     state                      `json:"state"`
	Cluster   *jetstream.ClusterInfo     `json:"cluster"`
	Mirror    jetstream.StreamSourceInfo `json:"mirror"`
	Sources   []server.StreamSourceInfo  `json:"sources"`
	Created   time.Time                  `json:"created"`

	config      config // parsed from RawConfig, without the fence prefix and the stamp
	extraConfig struct {
		NoAck          bool          `json:"no_ack"`
		DenyDelete     bool          `json:"deny_delete"`
		DenyPurge      bool          `json:"deny_purge"`
		AllowSchedules bool          `json:"allow_msg_schedules"`
		AllowCounter   bool          `json:"allow_msg_counter"`
		MarkerTTL      time.Duration `json:"subject_delete_marker_ttl"`
	}
	stamp       fence.Stamp
	fenceLifted bool // the stream has a stamp, but a subject lacks the fence prefix
}

// inStage reports whether the stream is in the given stage. It is false for a nil stream.
func (s *streamDetails) inStage(st fence.Stage) bool { return s != nil && s.stamp.Stage == st }

// lags reports whether the stream's mirror or one of its sources is behind its origin.
func (s *streamDetails) lags() bool {
	return s.Mirror.Lag > 0 || slices.ContainsFunc(s.Sources, func(o server.StreamSourceInfo) bool { return o.Lag > 0 })
}

// callWithRetry sends an idempotent JetStream API request, and retries it after temporary errors.
func callWithRetry(ctx context.Context, c *control.Client, api string, req, resp any) error {
	return retryFor(ctx, responseTimeout, func() error { return callWithin(ctx, attemptTimeout, c, api, req, resp) })
}

// getStreamWithRetry is like [getStream], but retries after temporary errors.
func getStreamWithRetry(ctx context.Context, c *control.Client, name string) (s *streamDetails, err error) {
	err = retryFor(ctx, responseTimeout, func() (err error) {
		s, err = getStream(ctx, c, name)
		return err
	})
	return s, err
}

// getStream fetches the stream's details. It fails if the stream has no leader.
func getStream(ctx context.Context, c *control.Client, name string) (*streamDetails, error) {
	s := &streamDetails{}
	if err := callWithin(ctx, attemptTimeout, c, "STREAM.INFO."+name, nil, s); err != nil {
		return nil, err
	}
	if !hasLeader(s.Cluster) {
		return nil, errNoLeader
	}
	if err := s.parse(); err != nil {
		return nil, err
	}
	return s, nil
}

// parseSettings decodes s.RawConfig as it is, including any fence.
func (s *streamDetails) parseSettings() error {
	if err := errors.Join(json.Unmarshal(s.RawConfig, &s.config),
		json.Unmarshal(s.RawConfig, &s.extraConfig)); err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	return nil
}

// parse decodes s.RawConfig, and separates the fence and the stamp from the configuration.
func (s *streamDetails) parse() error {
	if err := s.parseSettings(); err != nil {
		return err
	}
	s.config.Description, s.stamp = s.config.splitStamp()
	for i, subject := range s.config.Subjects {
		unfenced, fenced := strings.CutPrefix(subject, s.stamp.Stage.Prefix())
		s.config.Subjects[i] = unfenced
		s.fenceLifted = s.fenceLifted || !fenced
	}
	return nil
}

// fenceChanges returns the configuration changes that give the stream the stamp and the fence of
// its stage. For the zero stamp, they lift the fence.
func (s *streamDetails) fenceChanges(st fence.Stamp) fields {
	var subjects []string
	for _, subject := range s.config.Subjects {
		subject = st.Stage.Prefix() + subject
		if !slices.Contains(subjects, subject) { // a client may have added the unfenced subject as well
			subjects = append(subjects, subject)
		}
	}
	return fields{"subjects": subjects, "description": s.config.Description + st.String()}
}

func (s *streamDetails) update(ctx context.Context, c *control.Client, changes fields) error {
	config, err := changes.set(s.RawConfig)
	if err != nil {
		return err
	}
	return callWithRetry(ctx, c, "STREAM.UPDATE."+s.config.Name, config, nil)
}

// askSettlement asks a stream's leader whether it enforces fences, and whether the stream has come to rest.
func askSettlement(ctx context.Context, c *control.Client, name string) (s fence.Settlement, _ error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	err := send(ctx, c, apiRequest("STREAM.INFO."+name, fence.Settle, nil), &s)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errNoLeader
	}
	return s, err
}

// enforcesFences reports whether the server that leads the stream keeps clients from changing a fenced stream.
func enforcesFences(ctx context.Context, c *control.Client, name string) (enforces bool, _ error) {
	err := retryFor(ctx, responseTimeout, func() error {
		s, err := askSettlement(ctx, c, name)
		enforces = s.Enforced
		return err
	})
	return enforces, err
}

// awaitSettled waits until a stream with an enforced fence has applied every request that it accepted before the fence.
// From then on, no client can add, delete or purge a message.
func awaitSettled(ctx context.Context, c *control.Client, name string) error {
	return retry(ctx, func() error {
		s, err := askSettlement(ctx, c, name)
		if err == nil && !s.Settled {
			return errors.New("its leader does not confirm that it has applied all requests from before the fence")
		}
		return err
	})
}

// withoutServerMetadata returns a stream or consumer configuration without the metadata that
// describes the server it came from.
func withoutServerMetadata(config json.RawMessage) (json.RawMessage, error) {
	var c struct {
		Metadata map[string]string `json:"metadata"`
	}
	if err := json.Unmarshal(config, &c); err != nil {
		return nil, err
	}
	delete(c.Metadata, "_nats.ver")
	delete(c.Metadata, "_nats.level")
	// With this key, nats-server would refuse an application that creates its consumer again, as a different consumer.
	delete(c.Metadata, access.CreatorKey)
	return fields{"metadata": c.Metadata}.set(config)
}

// StreamSubjects returns the subjects of each stream that responds, by stream name. It removes the
// prefix that a [Move] adds to the subjects of a fenced stream.
func StreamSubjects(ctx context.Context, c *control.Client) (map[string][]string, error) {
	subjects := map[string][]string{}
	return subjects, listStreams(ctx, c, func(streams []existingStream, _ []string) {
		for _, s := range streams {
			if isOwnStream(s.Config.Name) {
				continue
			}
			for i, subject := range s.Config.Subjects {
				s.Config.Subjects[i] = strings.TrimPrefix(subject, fence.MovePrefix)
			}
			subjects[s.Config.Name] = s.Config.Subjects
		}
	})
}
