package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file checks that the source of a move has not changed since a stream was copied. A change before the commit
// makes the move copy the streams again, and a later one makes it fail. For deletions, see move_removals.go.

// checkSourceUnchanged checks that the source is still fenced, that it has the configuration and the durable consumers
// of the copy, and that it has gained no message. For example, a publish that was in flight at the time of the fence
// may have been stored late.
func (r *moveRun) checkSourceUnchanged(ctx context.Context, t *transfer) error {
	current, err := getStreamWithRetry(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	if current.stamp.RunID != r.id || current.fenceLifted {
		return errFenceChanged
	}
	if _, err := r.checkSettingsUnchanged(ctx, t, current); err != nil {
		return err
	}
	lastCopied := t.spool.state.Last // the spool is the local copy of the stream's messages
	grew := current.State.Last > lastCopied
	behind := grew || current.lags()
	// A stream's origins are the streams that it mirrors or sources. In both of these cases, the copy at the target could
	// not get the missing messages from its origin there.
	if (grew && r.precedesDrainedOrigin(t)) || (behind && r.copiesInterestStream(t)) {
		return errors.New("it is still copying its origin")
	}
	// A mirror catches up by itself at the target. Other streams do the same for the messages that the server generates,
	// except for a sourced message that the copy's position in that origin is already past.
	if current.config.Mirror != nil {
		return nil
	}
	return fetchMessages(ctx, r.From, t.name(), lastCopied+1, current.State.Last, func(e entry) error {
		if !e.serverGenerated() || t.alreadySourced(e) {
			return fmt.Errorf("message %d arrived during the copy", e.Sequence)
		}
		return nil
	})
}

// checkLateChanges runs after the target has opened. It repeats checkSettingsUnchanged, and notes late acks.
func (r *moveRun) checkLateChanges(ctx context.Context, t *transfer) error {
	current, err := getStreamWithRetry(ctx, r.From, t.name())
	if err != nil {
		return err
	}
	consumers, err := r.checkSettingsUnchanged(ctx, t, current)
	for _, old := range t.consumers {
		if c := consumers[old.Name]; c != nil && c.NumAckPending < old.NumAckPending {
			t.notes = append(t.notes, fmt.Sprintf("consumer %s/%s: gets acknowledged messages again: %s came "+
				"after --ack-wait", t.name(), c.Name, english.Plural(old.NumAckPending-c.NumAckPending, "ack", "")))
		}
	}
	return err
}

// checkCommittedSettings stands in for checkLateChanges if an earlier run has made the copy. It compares the source
// with the unopened copy. An upload adapts many settings, so it compares only those that decide which messages stay.
func (r *moveRun) checkCommittedSettings(ctx context.Context, t *transfer) error {
	limits := func(c config) string {
		return fmt.Sprint(c.Subjects, c.Retention, c.Discard, c.MaxAge, c.MaxBytes, c.MaxMsgs, c.MaxMsgsPer, c.MaxMsgSize)
	}
	if limits(t.atSource.config) != limits(t.atTarget.config) {
		return errors.New("its configuration was updated after the copy")
	}
	atSource, err1 := durableFilters(ctx, r.From, t.name())
	atTarget, err2 := durableFilters(ctx, r.To, t.name())
	if err := errors.Join(err1, err2); err != nil || maps.Equal(atSource, atTarget) {
		return err
	}
	return errors.New("a consumer was created, updated or deleted after the copy")
}

// durableFilters returns the filters of each consumer that a move copies and that no server deletes by itself.
func durableFilters(ctx context.Context, c *control.Client, stream string) (map[string]string, error) {
	consumers, err := listConsumerInfos(ctx, c, stream)
	filters := map[string]string{}
	for _, consumer := range consumers {
		if config := consumer.config; config.Durable != "" && config.InactiveThreshold == 0 && consumer.transferable() {
			filters[consumer.Name] = fmt.Sprint(config.FilterSubject, config.FilterSubjects)
		}
	}
	return filters, err
}

// checkSettingsUnchanged fails if the stream was updated at the source since it was copied, or a durable consumer was
// created, updated or deleted. It returns the source's consumers by name.
func (r *moveRun) checkSettingsUnchanged(ctx context.Context, t *transfer,
	current *streamDetails) (map[string]*consumerInfo, error) {
	then, err1 := t.atSource.fenceChanges(fence.Stamp{}).set(t.atSource.RawConfig) // a commit changes the stamp
	now, err2 := current.fenceChanges(fence.Stamp{}).set(current.RawConfig)
	listed, err3 := listConsumerInfos(ctx, r.From, t.name())
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	if !bytes.Equal(then, now) {
		return nil, errors.New("its configuration was updated during the copy")
	}
	consumers, copied := byName(listed), byName(t.consumers)
	for _, c := range listed {
		switch old := copied[c.Name]; {
		case old == nil && c.config.Durable != "" && c.transferable():
			return nil, fmt.Errorf("consumer %s was created during the copy", c.Name)
		case old != nil && !sameSettings(c.config, old.config):
			return nil, fmt.Errorf("consumer %s was updated during the copy", c.Name)
		}
	}
	for _, c := range t.consumers {
		if consumers[c.Name] == nil && c.config.Durable != "" {
			return nil, fmt.Errorf("consumer %s was deleted during the copy", c.Name)
		}
	}
	return consumers, nil
}

// sameSettings compares two consumer configurations without their metadata, which nats-server changes even if a client
// only declares the consumer again.
func sameSettings(a, b server.ConsumerConfig) bool {
	a.Metadata, b.Metadata = nil, nil
	return reflect.DeepEqual(a, b)
}

// copiesInterestStream reports whether the stream mirrors or sources an interest stream that moves
// with it. Such a stream cannot catch up at the target, where the origin drops the messages that it
// was keeping for this stream alone.
func (r *moveRun) copiesInterestStream(t *transfer) bool {
	return slices.ContainsFunc(r.toCopy, func(o *transfer) bool {
		return o.atSource.config.Retention == "interest" && t.atSource.config.copiesFrom(o.atSource.config)
	})
}

// precedesDrainedOrigin reports whether the stream is copied before one of its origins that drops each message once it
// is taken, as happens if two streams source each other. A message that the stream takes from the origin between the
// two copies is in neither of them. In the usual order, the origin's copy still has the message.
func (r *moveRun) precedesDrainedOrigin(t *transfer) bool {
	return slices.ContainsFunc(r.toCopy[slices.Index(r.toCopy, t)+1:], func(o *transfer) bool {
		return o.atSource.config.Retention != "limits" && t.atSource.config.copiesFrom(o.atSource.config)
	})
}
