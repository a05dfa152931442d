package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file keeps clients from lifting a fence on plain nats-server.
//
// Many applications declare their streams at startup. Such an update gives a fenced stream its subjects back, and the
// old cluster would then acknowledge messages that the new one never gets. nats-server cannot refuse updates, but it
// does refuse subjects that another stream has. So a move gives the subjects to a guard: a stream that is too small for
// any message. The declaration then fails with error 10065, and a publish with error 10077.
//
// The guard stays for as long as the fence does. membershipd needs no guard, because it enforces fences itself.

const (
	guardPrefix   = "UNIBUS_MOVED_" // starts the name of every guard
	guardConsumer = "guard"
)

// guardName returns the name of a stream's guard.
func guardName(stream string) string {
	if len(guardPrefix+stream) > server.JSMaxNameLen {
		return fmt.Sprintf("%s%x", guardPrefix, sha256.Sum256([]byte(stream)))
	}
	return guardPrefix + stream
}

// createGuard gives the original subjects of a fenced stream to its guard, in place of an earlier run's guard.
func createGuard(ctx context.Context, c *control.Client, s *streamDetails) error {
	name := guardName(s.config.Name)
	config := fields{"name": name, "subjects": guardSubjects(s.config.Subjects), "max_consumers": 1,
		"description": "Keeps clients away from a stream that membershipd has moved to another cluster",
		"no_ack":      s.extraConfig.NoAck, "max_bytes": 1, "discard": "new", "num_replicas": 1, "storage": s.config.Storage}
	create := func() error { return callWithin(ctx, attemptTimeout, c, "STREAM.CREATE."+name, config, nil) }
	err := create()
	if hasCode(err, server.JSNoLimitsErr) { // the account has no tier for streams with one replica
		config["num_replicas"] = s.config.Replicas
		err = create()
	}
	if hasCode(err, server.JSStreamNameExistErr) {
		err = callWithin(ctx, attemptTimeout, c, "STREAM.UPDATE."+name, config, nil)
	}
	if err != nil {
		return err
	}
	// A client that looks its stream up by subject would subscribe to the guard, and get nothing after a rollback. This
	// consumer takes the guard's only place, so that such a subscription fails.
	request := server.CreateConsumerRequest{Stream: name,
		Config: server.ConsumerConfig{Durable: guardConsumer, AckPolicy: server.AckExplicit}}
	return callWithin(ctx, attemptTimeout, c, guardConsumerAPI(s.config.Name), request, nil)
}

// guardConsumerAPI returns the request that creates a guard's consumer, in the form that every release knows.
func guardConsumerAPI(stream string) string {
	return "CONSUMER.DURABLE.CREATE." + guardName(stream) + "." + guardConsumer
}

// guardSubjects returns subjects that overlap with a stream's, but not with its fenced ones. A leading wildcard would
// also match the fence's prefix, so the guard takes only a part of such a subject.
func guardSubjects(subjects []string) (guarded []string) {
	for _, subject := range subjects {
		switch {
		case subject == ">":
			subject = "_GUARD.>"
		case subject == "*", strings.HasPrefix(subject, "*."):
			subject = "_GUARD" + subject[1:]
		}
		guarded = append(guarded, subject)
	}
	return guarded
}

// checkRoomForGuards fails if the guards would exceed the source account's max_streams.
func (r *moveRun) checkRoomForGuards(ctx context.Context) error {
	var account jetstream.AccountInfo
	if err := callWithRetry(ctx, r.From, "INFO", nil, &account); err != nil {
		return fmt.Errorf("ask for the source's limits: %w", err)
	}
	tiers, guards := map[string]jetstream.Tier{"": account.Tier}, map[string]int{}
	maps.Copy(tiers, account.Tiers)
	for _, t := range r.toCopy {
		if !t.needsGuard() || !t.atSource.inStage(fence.Serving) {
			continue
		}
		// The order in which createGuard tries them; an account without tiers has only the last.
		for _, name := range []string{"R1", fmt.Sprint("R", t.atSource.config.Replicas), ""} {
			if _, exists := tiers[name]; exists {
				guards[name]++
				break
			}
		}
	}
	for name, added := range guards {
		if limit, needed := tiers[name].Limits.MaxStreams, tiers[name].Streams+added; limit > 0 && needed > limit {
			return fmt.Errorf("the move adds a stream to the source for each one that it takes away, to keep clients from "+
				"reopening it: raise the account's max_streams from %d to %d", limit, needed)
		}
	}
	return nil
}

// deleteGuard frees a stream's subjects, if the stream has a guard.
func deleteGuard(ctx context.Context, c *control.Client, stream string) error {
	// If a guard stays for lack of permission, the update that lifts the fence fails and names the overlap.
	if err := deleteProbe(ctx, c, guardName(stream)); err != nil && !denied(err) {
		return fmt.Errorf("delete stream %s, which has its subjects: %w", guardName(stream), err)
	}
	return nil
}

// needsGuard reports whether a client could lift the stream's fence at the source, and then publish to the stream.
func (t *transfer) needsGuard() bool { return !t.fenceEnforced && len(t.atSource.config.Subjects) > 0 }
