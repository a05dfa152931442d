package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file makes the sources of an uploaded stream resume where they left off.
//
// A source's position is the last sequence of its origin (the stream that it copies) that it has
// processed. A snapshot does not include the position, although membershipd sends it along. After an
// upload, the server derives it from the Nats-Stream-Source header of the last message from that
// origin (see source_headers.go). That goes wrong if later messages have been removed.
//
// For example, a key-value bucket sources messages 1 and 2, and a local write then replaces message
// 2. After an upload it would resume after message 1, copy message 2 again, and overwrite the newer
// value. So we determine the position, and pass it to the target by rewriting
// that header or, if no message from the origin is left, by setting the source's opt_start_seq.
//
// In this file "a source" is an element of a stream's sources setting, not the cluster that a move leaves. The target
// is the cluster that receives the upload.
//
// currentPositions runs before the snapshot. planSources then decides for each source whether its position must be
// passed on, and records that in sourceState.overridePosition.

// sourceRetryWait is longer than a source waits before it retries a message for which the stream
// had no room.
const sourceRetryWait = 3 * time.Second

var errUnknownPosition = errors.New("it is not known how far it has been copied, so messages could be copied again " +
	"or be skipped: let the stream catch up, or remove the source first")

// sourcePositions holds the position of each source of a stream, by [origin.key].
type sourcePositions map[string]uint64

// reportedPositions converts the positions in a snapshot's response, which has one for each of the sources in config,
// or null if the server does not know it.
func reportedPositions(rawConfig json.RawMessage, reported []*uint64) (sourcePositions, error) {
	var c config
	if err := json.Unmarshal(rawConfig, &c); err != nil || len(reported) == 0 || len(reported) != len(c.Sources) {
		return nil, err
	}
	positions := sourcePositions{}
	for i, position := range reported {
		if position != nil {
			positions[c.Sources[i].key()] = *position
		}
	}
	return positions, nil
}

// checkLagging fails if a source of the stream is behind its origin, and p lacks a position that the stream's messages
// may not show either. That ends once the source has stored a message. A source without a position and without a lag is
// accepted, because it may never get a position, and a backup must not lack the stream for that.
func (p sourcePositions) checkLagging(ctx context.Context, c *control.Client, name string) error {
	s, err := getStream(ctx, c, name)
	if err != nil || !s.needsPositions() {
		return err
	}
	for _, info := range s.Sources {
		if _, known := p[originOf(info).key()]; !known && info.Lag > 0 && !s.mayBeFull() {
			return fmt.Errorf("its source %s: %w", info.Name, errUnknownPosition)
		}
	}
	return nil
}

// needsPositions reports whether the stream has sources whose positions its messages' headers may not show.
func (s *streamDetails) needsPositions() bool {
	hasRemoved := s.State.Messages < s.State.Last
	return hasRemoved && len(s.config.Sources) > 0 && !s.config.Sealed // a sealed stream copies nothing
}

func originOf(info server.StreamSourceInfo) origin {
	return origin{Name: info.Name, Filter: info.FilterSubject, External: info.External, Transforms: info.SubjectTransforms}
}

// currentPositions returns the positions of the stream's sources, as far as they can be found out. Since 2.15,
// nats-server reports the position of a source that has stored a message. The others are observed.
func currentPositions(ctx context.Context, c *control.Client, name string, requireIdle bool) sourcePositions {
	reported := sourcePositions{}
	s, err := getStream(ctx, c, name)
	if err != nil || !s.needsPositions() {
		return reported
	}
	for _, info := range s.Sources {
		if info.Seq > 0 {
			reported[originOf(info).key()] = info.Seq
		}
	}
	if len(reported) == len(s.config.Sources) {
		return reported
	}
	observed := caughtUpPositions(ctx, c, name, requireIdle)
	for key, position := range reported {
		observed[key] = max(observed[key], position) // observing takes time, in which a source may advance
	}
	return observed
}

// Values for the requireIdle parameter of caughtUpPositions.
const (
	mustBeIdle = true
	mayBeBusy  = false
)

// caughtUpPositions waits briefly for the stream's sources to catch up, and returns the positions
// of those that do. It returns none if the stream needs no positions, because it is sealed or has
// never removed a message, or if it cannot be fetched or may be full.
//
// It first notes each origin's last sequence. A source that has heard from its origin since then
// and reports no lag has reached that sequence. This is certain only if the stream has also stopped
// storing messages, which requireIdle demands.
func caughtUpPositions(ctx context.Context, c *control.Client, name string, requireIdle bool) sourcePositions {
	originLastSeqs, reached := sourcePositions{}, sourcePositions{}
	s, err := getStream(ctx, c, name)
	if err != nil {
		return reached
	}
	if !s.needsPositions() || s.mayBeFull() {
		return reached
	}
	for _, o := range s.config.Sources {
		switch originStream, err := o.getStreamAnywhere(ctx, c); {
		case err == nil:
			originLastSeqs[o.key()] = o.lastReachableSeq(ctx, c, name, originStream)
		case notFound(err): // a later stream of that name is copied from its start
			reached[o.key()] = 0
		}
	}
	wanted := len(reached) + len(originLastSeqs)
	// A stream that can reject messages may look idle while a source waits to retry.
	idlePeriod := pollInterval
	if s.config.Discard == "new" && (s.config.MaxMsgs > 0 || s.config.MaxBytes > 0) {
		idlePeriod = sourceRetryWait
	}
	began := time.Now()
	lastSeq := s.State.Last
	changedAt := began
	for len(reached) < wanted && time.Since(began) < attemptTimeout && await.Sleep(ctx, pollInterval) {
		elapsed := time.Since(began)
		if s, err = getStream(ctx, c, name); err != nil || s.mayBeFull() {
			break
		}
		if requireIdle && s.State.Last != lastSeq {
			changedAt = time.Now()
			lastSeq = s.State.Last
		}
		for _, o := range s.config.Sources {
			originLastSeq, known := originLastSeqs[o.key()]
			idle := time.Since(changedAt) >= idlePeriod
			if known && idle && s.hasCaughtUp(o, elapsed) {
				reached[o.key()] = originLastSeq
			}
		}
	}
	return reached
}

// fetchDetails fetches the origin stream. It fails for an origin in another account or domain.
func (o origin) fetchDetails(ctx context.Context, c *control.Client) (*streamDetails, error) {
	if o.External != nil {
		return nil, errors.ErrUnsupported
	}
	return getStream(ctx, c, o.Name)
}

// hasCaughtUp reports whether the stream's sources of that origin have no lag and no error, and
// have heard from the origin within the given time.
func (s *streamDetails) hasCaughtUp(o origin, within time.Duration) bool {
	return len(s.Sources) > 0 && !slices.ContainsFunc(s.Sources, func(i server.StreamSourceInfo) bool {
		silent := i.Active < 0 || i.Active >= within // Active is the time since the last contact; -1 for never
		return i.Name == o.Name && (i.Error != nil || i.Lag > 0 || silent)
	})
}

// mayBeFull reports whether the stream may be rejecting a source's next message because of its
// limits.
func (s *streamDetails) mayBeFull() bool {
	c, n := s.config, int64(s.State.Messages)
	if c.Discard != "new" || n <= 0 {
		return false
	}
	atMaxMsgs := c.MaxMsgs > 0 && n >= c.MaxMsgs
	nearMaxBytes := c.MaxBytes > 0 && s.State.Bytes+2*s.State.Bytes/n > c.MaxBytes // within two average messages
	// With discard_new_per_subject, one subject may be full whatever the totals are.
	return c.DiscardNewPerSubject || atMaxMsgs || nearMaxBytes
}

// originContext is what a move or a restore knows about the origins of a stream.
type originContext struct {
	client    *control.Client // connected to a cluster that has the origins
	positions sourcePositions // from caughtUpPositions
	isMove    bool            // this is a move, which recreates all origins at the target

	// The remaining fields are set only in a restore.
	batch   []Stream  // the streams that are restored together
	saved   []Stream  // all streams in the backup
	savedAt time.Time // when the backup was made
}

// planSources fills c.sources, and decides where each source resumes at the target.
func (c *streamContents) planSources(ctx context.Context, origins originContext) error {
	if err := c.scanSourceHeaders(ctx); err != nil {
		return err
	}
	for i := range c.sources {
		if err := c.planSource(ctx, origins, &c.sources[i]); err != nil {
			return err
		}
	}
	return nil
}

// planSource determines the position of s, and how to pass it to the target.
//
// Three sequences of the origin are involved. For example, the stream has copied the origin up to 9,
// its copy of 9 was removed, and its copy of 8 has expired but is still in the snapshot:
//
//	s.lastUnexpired.originSeq   7   the target would resume after this, if left alone
//	s.last.originSeq            8   the last header in the snapshot
//	s.position                  9   the target must resume after this
func (c *streamContents) planSource(ctx context.Context, origins originContext, s *sourceState) error {
	caughtUpTo, positionKnown := origins.positions[s.key()]
	s.position = max(s.last.originSeq, caughtUpTo)
	s.originRecreated = origins.isMove // that is, the origin has another identity at the target
	originStream, err := s.fetchDetails(ctx, origins.client)
	originIsNewer := err == nil && c.predates(origins, originStream)
	restoredToo := s.External == nil && indexOf(origins.batch, s.Name) >= 0
	switch {
	case !restoredToo && (notFound(err) || originIsNewer && !originStream.wasRestored()):
		// The origin is gone, or an unrelated stream has its name, so the position means nothing.
		s.position = 0
		s.originRecreated = false
		return nil
	case origins.isMove && originIsNewer:
		// The origin was recreated by an earlier restore or move.
		s.position = min(s.position, originStream.State.Last)
	case restoredToo, originIsNewer:
		// A backup saves its streams at different times, so the restored origin may end before the position.
		last, err := c.lastOldSeq(ctx, origins, s)
		if err != nil {
			return fmt.Errorf("its source %s: %w", s.Name, err)
		}
		s.position = min(s.position, last)
		s.originRecreated = true
	}
	// If the stream has removed nothing after the source's last message, that message's header has the position.
	if !s.removedAfterLast {
		s.position = min(s.position, s.last.originSeq)
	}
	// A source with a durable consumer has its position in that consumer, and a sealed stream
	// copies nothing.
	if s.Consumer != nil || c.config.Sealed {
		return nil
	}
	// The position must be guessed if the headers may be behind, caughtUpPositions found no position, and the origin has
	// later messages.
	if s.removedAfterLast && !positionKnown && s.nextSeq(ctx, origins.client, s.position) > 0 {
		if err := c.guessPosition(ctx, origins, s, originStream); err != nil {
			return err
		}
	}
	c.planOverride(ctx, origins.client, s)
	return nil
}

// planOverride sets s.overridePosition if the target, by resuming after the last unexpired message,
// would skip past s.position or copy a message again.
func (c *streamContents) planOverride(ctx context.Context, client *control.Client, s *sourceState) {
	next := s.nextSeq(ctx, client, s.lastUnexpired.originSeq) // what the target would copy first; 0 for nothing
	// Some message from the origin is left to carry the position. seq is its sequence in this stream.
	hasHeader := s.lastUnexpired.seq > 0
	copiesNothingAgain := next == 0 || (next > s.position && hasHeader)
	switch {
	case s.position >= s.lastUnexpired.originSeq && copiesNothingAgain: // the headers are good enough
	case hasHeader:
		s.overridePosition = true
		c.note("the header %s of message %d names message %d of %s instead of %d, so that sourcing resumes there",
			server.JSStreamSource, s.lastUnexpired.seq, s.position, s.Name, s.lastUnexpired.originSeq)
	case s.position >= max(s.OptStartSeq, 1): // the configured opt_start_seq is too early
		s.overridePosition = true
		c.note("its source %s gets opt_start_seq %d, so that sourcing resumes there", s.Name, s.position+1)
	}
}

// wasRestored reports whether the stream came from a snapshot, which shows in a message that is older than the stream
// itself.
func (s *streamDetails) wasRestored() bool {
	return s.State.Messages > 0 && s.State.FirstTime.Before(s.Created)
}

// guessPosition handles a source whose position is unknown, so that the target may copy messages a second time.
// originStream is nil if the origin could not be fetched.
//
// A move fails. A backup lacks a position if the stream itself had lost it, or if an earlier release made the backup,
// and it must still be restored. Duplicates are better than a gap, so a restore normally just adds a note. But if the
// stream evicts messages, a duplicate could replace a newer message. A restore then skips the origin's messages that
// are older than the stream's last message, provided that it can reach the origin.
func (c *streamContents) guessPosition(ctx context.Context, origins originContext, s *sourceState,
	originStream *streamDetails) error {
	if origins.isMove {
		err := fmt.Errorf("its source %s: %w", s.Name, errUnknownPosition)
		if s.External == nil {
			// Have the caller retry: after an election, a source may be silent for longer than we waited.
			return retryableError{err}
		}
		return err
	}
	if !c.config.evicts() || originStream == nil {
		c.note("may copy messages of %s again that it had removed: it is not known how far it was", s.Name)
		return nil
	}
	older, err := lastSeqBefore(ctx, origins.client, originStream, c.state.LastTime)
	s.position = max(s.position, older)
	c.note("the backup does not say how far it had copied %s: it skips what is older than its own last message", s.Name)
	return err
}

// nextSeq returns the sequence of the first message after position that the source would copy, or 0
// if there is none. If the origin cannot be asked, it assumes that there is one at the first
// possible sequence.
func (o origin) nextSeq(ctx context.Context, c *control.Client, position uint64) (first uint64) {
	from := max(position+1, o.OptStartSeq)
	if _, err := o.fetchDetails(ctx, c); err != nil {
		return from
	}
	for _, t := range o.transforms() {
		m, err := getMessage(ctx, c, o.Name, fields{"seq": from, "next_by_subj": cmp.Or(t.Source, ">")})
		if err != nil {
			return from
		}
		if m.Sequence > 0 && (first == 0 || m.Sequence < first) {
			first = m.Sequence
		}
	}
	return first
}

// withStartSeqs returns the stream configuration with opt_start_seq set for each source whose
// position must be overridden, but has no message left to carry it.
func (c *streamContents) withStartSeqs(config json.RawMessage) (json.RawMessage, error) {
	var raw struct {
		Sources []json.RawMessage `json:"sources"`
	}
	err := json.Unmarshal(config, &raw)
	for i, s := range c.sources {
		if err == nil && s.overridePosition && s.lastUnexpired.seq == 0 {
			raw.Sources[i], err = fields{"opt_start_seq": s.position + 1}.set(raw.Sources[i])
		}
	}
	if err != nil || len(c.sources) == 0 {
		return config, err
	}
	return fields{"sources": raw.Sources}.set(config)
}
