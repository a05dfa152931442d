package backup

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file keeps clients from lifting a fence on plain nats-server.
//
// Many applications declare their streams at startup. Such an update gives a fenced stream its subjects back, and the
// old cluster would then acknowledge messages that the new one never gets. nats-server cannot refuse updates, but it
// does refuse subjects that another stream has. So a move gives the subjects to a guard: a stream that is too small for
// any message. The declaration then fails with error 10065, and a publish with error 10077.
//
// The guard stays for as long as the fence does. membershipd needs no guard, because it enforces fences itself.

// guardPrefix starts the name of every guard.
const guardPrefix = "UNIBUS_MOVED_"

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
	config := fields{"name": name, "subjects": s.config.Subjects, "no_ack": s.extraConfig.NoAck,
		"description": "Keeps clients away from a stream that membershipd has moved to another cluster",
		"max_bytes":   1, "discard": "new", "num_replicas": 1, "storage": s.config.Storage}
	create := func() error { return callWithin(ctx, attemptTimeout, c, "STREAM.CREATE."+name, config, nil) }
	err := create()
	if hasCode(err, server.JSNoLimitsErr) { // the account has no tier for streams with one replica
		config["num_replicas"] = s.config.Replicas
		err = create()
	}
	if hasCode(err, server.JSStreamNameExistErr) {
		err = callWithin(ctx, attemptTimeout, c, "STREAM.UPDATE."+name, config, nil)
	}
	return err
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
