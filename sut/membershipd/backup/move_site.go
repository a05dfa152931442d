package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/release"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// Releases of nats-server that have changed what a move relies on.
const (
	sinceFreeFilters = "v2.10" // a consumer's filter need not match the subjects of its stream
	sincePause       = "v2.11"
	sinceArchive     = "v2.15" // a snapshot holds messages instead of files, also of a stream in memory
)

// peer is one of the two clusters.
type peer struct {
	*control.Client
	version string // of the server that was connected first
	link    *downlink
}

func peerOf(c *control.Client) peer {
	if c == nil {
		return peer{}
	}
	return peer{c, c.Conn().ConnectedServerVersion(), &downlink{}}
}

func (c peer) runs(line string) bool { return release.AtLeast(c.version, line) }

// stage is how far a stream has come in a [Move] or a restore. In every stage but serving it is fenced.
type stage string

const (
	serving  stage = ""
	leaving  stage = "leaving"
	left     stage = "left"
	arriving stage = "arriving"

	restoring stage = "restoring" // uploaded from a backup, and not yet verified
	replacing stage = "replacing" // about to be deleted by restore --replace
)

func (s stage) ofRestore() bool { return s == restoring || s == replacing }

// fencePrefix precedes the subjects of a stream that a move has fenced.
const fencePrefix = "_MOVE."

// prefix returns what precedes a stream's subjects in this stage, so that no publisher reaches the stream.
// The stages of a restore differ, because a new stream may have the subjects of another replaced stream.
func (s stage) prefix() string {
	switch s {
	case serving:
		return ""
	case restoring:
		return "_RESTORE.NEW."
	case replacing:
		return "_RESTORE.OLD."
	default:
		return fencePrefix
	}
}

// stamp ends the description of a fenced stream. Releases before 2.10 have no metadata.
type stamp struct {
	stage stage
	id    string    // of the run
	since time.Time // the first fence
	// uploaded is the last sequence that a restore has uploaded. Timestamps cannot tell the later messages
	// from the uploaded ones, because a mirror keeps the timestamps of its origin.
	uploaded uint64
}

// stampKey is the metadata key of a restore's stamp, if the description has no room for the stamp.
const stampKey = "membershipd.restore"

var stampForm = regexp.MustCompile(`(?s)^(.*)\[(leaving|left|arriving|restoring|replacing): ` +
	`membershipd (?:move|restore) (\w+) at (\S+)(?: up to (\d+))?\]$`)

func (s stamp) String() string {
	if s.stage == serving {
		return ""
	}
	command := "move"
	if s.stage.ofRestore() {
		command = "restore"
	}
	extent := ""
	if s.uploaded > 0 {
		extent = fmt.Sprint(" up to ", s.uploaded)
	}
	return fmt.Sprintf("[%s: membershipd %s %s at %s%s]", s.stage, command, s.id,
		s.since.UTC().Format("2006-01-02T15:04:05.000Z"), extent)
}

// cutStamp returns a stream's description without its stamp, and the stamp.
func cutStamp(description string) (string, stamp) {
	m := stampForm.FindStringSubmatch(description)
	if m == nil {
		return description, stamp{}
	}
	since, _ := time.Parse(time.RFC3339, m[4])     // it only measures the pause
	uploaded, _ := strconv.ParseUint(m[5], 10, 64) // 0 if it is absent
	return m[1], stamp{stage: stage(m[2]), id: m[3], since: since, uploaded: uploaded}
}

// splitStamp returns the stream's description without a stamp, and the stream's stamp.
func (c config) splitStamp() (string, stamp) {
	if _, st := cutStamp(c.Metadata[stampKey]); st.stage.ofRestore() {
		return c.Description, st
	}
	return cutStamp(c.Description)
}

// site is a stream in one of the two clusters.
type site struct {
	Raw     json.RawMessage            `json:"config"`
	State   state                      `json:"state"`
	Cluster *jetstream.ClusterInfo     `json:"cluster"`
	Mirror  jetstream.StreamSourceInfo `json:"mirror"`
	Sources []server.StreamSourceInfo  `json:"sources"`
	Created time.Time                  `json:"created"`

	config config // without the fence and the stamp
	more   struct {
		NoAck          bool          `json:"no_ack"`
		AllowSchedules bool          `json:"allow_msg_schedules"`
		AllowCounter   bool          `json:"allow_msg_counter"`
		MarkerTTL      time.Duration `json:"subject_delete_marker_ttl"`
	}
	stamp   stamp
	exposed bool // a subject is not fenced
}

func (s *site) is(st stage) bool { return s != nil && s.stamp.stage == st }

func (s *site) lags() bool {
	return s.Mirror.Lag > 0 || slices.ContainsFunc(s.Sources, func(o server.StreamSourceInfo) bool { return o.Lag > 0 })
}

// request repeats an idempotent request while nodes fail.
func request(ctx context.Context, c *control.Client, what string, req, resp any) error {
	return insistFor(ctx, silence, func() error { return callWithin(ctx, glance, c, what, req, resp) })
}

// visit is [glimpse] while nodes fail.
func visit(ctx context.Context, c *control.Client, name string) (s *site, err error) {
	err = insistFor(ctx, silence, func() (err error) {
		s, err = glimpse(ctx, c, name)
		return err
	})
	return s, err
}

// glimpse asks the leader of a stream.
func glimpse(ctx context.Context, c *control.Client, name string) (*site, error) {
	s := &site{}
	if err := callWithin(ctx, glance, c, "STREAM.INFO."+name, nil, s); err != nil {
		return nil, err
	}
	if !led(s.Cluster) {
		return nil, errNoLeader
	}
	if err := s.parse(); err != nil {
		return nil, err
	}
	return s, nil
}

// parseSettings reads s.Raw as it is, with any fence.
func (s *site) parseSettings() error {
	if err := errors.Join(json.Unmarshal(s.Raw, &s.config), json.Unmarshal(s.Raw, &s.more)); err != nil {
		return fmt.Errorf("read its settings: %w", err)
	}
	return nil
}

// parse reads s.Raw, and separates the fence from the settings.
func (s *site) parse() error {
	if err := s.parseSettings(); err != nil {
		return err
	}
	s.config.Description, s.stamp = s.config.splitStamp()
	for i, subject := range s.config.Subjects {
		unfenced, fenced := strings.CutPrefix(subject, s.stamp.stage.prefix())
		s.config.Subjects[i] = unfenced
		s.exposed = s.exposed || !fenced
	}
	return nil
}

// stamped returns the settings that put the stream into a stage.
func (s *site) stamped(st stamp) fields {
	var subjects []string
	for _, subject := range s.config.Subjects {
		subject = st.stage.prefix() + subject
		if !slices.Contains(subjects, subject) { // a client may have added it beside the fenced one
			subjects = append(subjects, subject)
		}
	}
	return fields{"subjects": subjects, "description": s.config.Description + st.String()}
}

func (s *site) update(ctx context.Context, c *control.Client, changes fields) error {
	config, err := changes.set(s.Raw)
	if err != nil {
		return err
	}
	return request(ctx, c, "STREAM.UPDATE."+s.config.Name, config, nil)
}

// portable returns settings for another server: without the metadata that describes this one.
func portable(config json.RawMessage) (json.RawMessage, error) {
	var c struct {
		Metadata map[string]string `json:"metadata"`
	}
	if err := json.Unmarshal(config, &c); err != nil {
		return nil, err
	}
	delete(c.Metadata, "_nats.ver")
	delete(c.Metadata, "_nats.level")
	return fields{"metadata": c.Metadata}.set(config)
}

// StreamSubjects returns the subjects of each stream that answers, as they are without a fence.
func StreamSubjects(ctx context.Context, c *control.Client) (map[string][]string, error) {
	all := map[string][]string{}
	return all, listStreams(ctx, c, func(streams []live, _ []string) {
		for _, s := range streams {
			for i, subject := range s.Config.Subjects {
				s.Config.Subjects[i] = strings.TrimPrefix(subject, fencePrefix)
			}
			all[s.Config.Name] = s.Config.Subjects
		}
	})
}
