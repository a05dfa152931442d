package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file plans a move. It works out from the streams' stages what is left to do, and looks for
// reasons why the move would fail. All of this happens before the source is fenced, so that a move
// that cannot succeed causes no outage.
//
// A move copies streams from a source cluster to a target cluster. It first fences each stream: a prefix on its
// subjects keeps publishers away, and a stamp in its description records the stage and the run (fence.go). The stamps
// let a later run finish an interrupted move:
//
//	source: fence.Serving (no fence) -> fence.Leaving -> fence.Left (committed)
//	target: no stream -> fence.Arriving -> fence.Serving (opened)
//
// r.From and r.To are the clients for the source and the target, and r.from and r.to add the server's version to them.
// A transfer is the state of one stream during the move.

// listTransfers returns a transfer for each selected stream, with the stream's current state in both
// clusters.
func (r *moveRun) listTransfers(ctx context.Context) (transfers []*transfer, _ error) {
	// Retry for a few seconds, to tell a passing failure from a login that has no access.
	if err := retryFor(ctx, rejectionGrace, func() error { return call(ctx, r.From, "INFO", nil, nil) }); err != nil {
		return nil, fmt.Errorf("the login at the source does not reach JetStream: %w", err)
	}
	names, err := StreamNames(ctx, r.From)
	if err != nil {
		return nil, fmt.Errorf("list the streams of the source: %w", err)
	}
	for _, name := range slices.Concat(r.Streams, r.Skip) {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("the source has no stream %q in the account of this login", name)
		}
	}
	for _, name := range names {
		switch {
		case isOwnStream(name):
		case slices.Contains(r.Skip, name), len(r.Streams) > 0 && !slices.Contains(r.Streams, name):
			r.unselected = append(r.unselected, name)
		case strings.HasPrefix(name, "$MQTT_"):
			r.note("stream %s: is not moved: it is the server's own state of MQTT", name)
		default:
			transfers = append(transfers, &transfer{atSource: &streamDetails{config: config{Name: name}}})
		}
	}
	return transfers, eachTransfer(ctx, transfers, func(ctx context.Context, t *transfer) error {
		s, err := getStreamWithRetry(ctx, r.From, t.name())
		if err != nil {
			return fmt.Errorf("at the source: %w", err)
		}
		if s.inStage(fence.Leaving) {
			// An earlier run fenced the stream, and neither committed nor rolled back.
			t.killedRunID = s.stamp.RunID
		}
		t.atSource = s
		if t.fenceEnforced, err = enforcesFences(ctx, r.From, t.name()); err != nil {
			return fmt.Errorf("at the source: %w", err)
		}
		if r.To == nil { // Undo can run without a target
			return nil
		}
		if t.atTarget, err = getStreamWithRetry(ctx, r.To, t.name()); err != nil && !notFound(err) {
			return fmt.Errorf("at the target: %w", err)
		}
		return nil
	})
}

// plan fills r.toCopy and r.committed, and runs the preflight checks. It reports the problems of
// all streams together. It does not affect clients.
func (r *moveRun) plan(ctx context.Context) error {
	if !r.to.versionAtLeast(versionAnyFilter) {
		return fmt.Errorf("the target runs nats-server %s, and needs %s or later", r.to.version, versionAnyFilter)
	}
	transfers, err := r.listTransfers(ctx)
	if err != nil {
		return err
	}
	if err := r.checkDistinct(ctx, transfers); err != nil { // classify would mistake the source's streams for copies
		return err
	}
	for _, t := range transfers {
		if e := r.classify(t, transfers); e != nil {
			err = errors.Join(err, fmt.Errorf("stream %s: %w", t.name(), e))
		}
	}
	r.sortForRestore()
	const traversals = 1 // for the progress display: checkContent reads each stream once
	r.beginPass(ctx, "reading", traversals)
	if err := errors.Join(err, eachTransfer(ctx, r.toCopy, r.checkPermissions, r.checkSubjects, r.checkOrigins,
		r.checkFenceAccepted, r.checkReplaced, r.checkKilledCopy, r.checkContent, r.checkExternalOrigins,
		r.noteDifferences), eachTransfer(ctx, r.finished, r.noteMissingAtSource)); err != nil {
		return err
	}
	if err := r.checkRoomForGuards(ctx); err != nil {
		return err
	}
	if len(r.unselected) > 0 {
		r.note("not chosen: %s", strings.Join(r.unselected, ", "))
	}
	return r.probeAll(ctx) // tests that the target accepts each configuration
}

var errNotAtTarget = errors.New("it has moved, but is not at this target: check the target's address, or leave it " +
	"out with --skip; if the moved stream is lost, --undo --force reopens the source's stream with its data from " +
	"before the move")

// classify decides from the stream's stages in both clusters whether it must be copied, only needs
// to be opened, has already moved, or cannot move.
func (r *moveRun) classify(t *transfer, transfers []*transfer) error {
	sourceStamp := t.atSource.stamp
	// A run commits only after it has verified all its streams. So if any stream with the same run
	// ID has left, this stream's copy is verified too.
	committed := slices.ContainsFunc(transfers, func(o *transfer) bool {
		return o.atSource.inStage(fence.Left) && o.atSource.stamp.RunID == sourceStamp.RunID
	})
	switch {
	case sourceStamp.Stage.IsRestore(), t.atTarget != nil && t.atTarget.stamp.Stage.IsRestore():
		return errors.New("a restore of it is unfinished: run that restore again, or leave the stream out with --skip")
	case sourceStamp.Stage == fence.Arriving, t.atTarget.inStage(fence.Leaving):
		return errors.New("a move in the other direction is unfinished: run the command of that move again, or add " +
			"--undo to that command")
	// An earlier run has moved the stream completely.
	case sourceStamp.Stage == fence.Left && t.atTarget.inStage(fence.Serving):
		if targetLast, sourceLast := t.atTarget.State.Last, t.atSource.State.Last; targetLast < sourceLast {
			r.note("stream %s: ends at %d at the source, but at %d at the target: has it moved elsewhere?", t.name(),
				sourceLast, targetLast)
		}
		if t.atSource.fenceLifted {
			r.note("stream %s: takes messages in both clusters: a client has lifted the fence at the source", t.name())
		}
		r.finished = append(r.finished, t)
		r.result.Earlier = append(r.result.Earlier, t.name())
		return nil
	// An earlier run has copied and verified the stream, but has not opened it.
	case committed && t.atTarget.inStage(fence.Arriving) && t.atTarget.stamp.RunID == sourceStamp.RunID:
		t.copiedLast, t.compared = min(t.atSource.State.Last, t.atTarget.State.Last), t.atTarget.State
		t.senderID = t.atTarget.stamp.Sender
		r.committed = append(r.committed, t)
		r.result.Earlier = append(r.result.Earlier, t.name())
	case sourceStamp.Stage == fence.Left && t.atTarget.inStage(fence.Left): // Undo refuses this case
		return errors.New("it has moved away from both the source and the target: move it from the cluster that " +
			"serves it now, or leave it out with --skip")
	case sourceStamp.Stage == fence.Left:
		return errNotAtTarget
	// The target's stream may be the moved one, if a client has since overwritten the stamp at the source.
	case t.atTarget.inStage(fence.Serving):
		return fmt.Errorf("the target has a stream of this name, with %s that may exist nowhere else: "+
			"back it up and delete it there, or leave it out with --skip",
			english.Plural(int(t.atTarget.State.Messages), "message", ""))
	case t.atTarget != nil && t.atTarget.fenceLifted:
		return errTargetFenceLifted
	case t.atTarget.inStage(fence.Left) && !r.Replace:
		return errors.New("the target still has the fenced copy that an earlier move left: --replace deletes it")
	default:
		r.toCopy = append(r.toCopy, t)
	}
	// The pause that clients see began with the earliest fence that still stands.
	if sourceStamp.Stage != fence.Serving && (r.fencedAt.IsZero() || sourceStamp.Since.Before(r.fencedAt)) {
		r.fencedAt = sourceStamp.Since
	}
	return nil
}

// sortForRestore puts r.toCopy into the order in which the streams can be created; see [inCreationOrder].
func (r *moveRun) sortForRestore() {
	var streams []Stream
	byName := map[string]*transfer{}
	for _, t := range r.toCopy {
		streams = append(streams, Stream{Name: t.name(), config: t.atSource.config})
		byName[t.name()] = t
	}
	for i, s := range inCreationOrder(streams) {
		r.toCopy[i] = byName[s.Name]
	}
}

// checkPermissions checks that both logins may send the requests that the move needs. It sends
// invalid requests, which change nothing, and looks only for a permission error. It also sets
// t.consumers, which later checks use.
func (r *moveRun) checkPermissions(ctx context.Context, t *transfer) (err error) {
	if t.consumers, err = listConsumerInfos(ctx, r.From, t.name()); err != nil {
		return err
	}
	type cluster struct {
		clusterClient
		name  string
		needs []string // JetStream API requests
	}
	update := "STREAM.UPDATE." + t.name()
	for _, side := range []cluster{
		{name: "source", clusterClient: r.from, needs: []string{update, "STREAM.SNAPSHOT." + t.name()}},
		{name: "target", clusterClient: r.to, needs: []string{update, "STREAM.RESTORE." + t.name()}},
	} {
		if len(t.consumers) > 0 && side.versionAtLeast(versionConsumerPause) {
			side.needs = append(side.needs, "CONSUMER.PAUSE."+t.name()+"."+t.consumers[0].Name)
		}
		if side.name == "source" && t.needsGuard() {
			side.needs = append(side.needs, "STREAM.CREATE."+guardName(t.name()), guardConsumerAPI(t.name()))
		}
		for _, api := range side.needs {
			malformed := fields{}
			if strings.HasPrefix(api, "CONSUMER.") { // an empty request is valid, and would end a pause
				malformed["pause_until"] = 0
			}
			if err := callWithin(ctx, attemptTimeout, side.Client, api, malformed, nil); denied(err) {
				return fmt.Errorf("at the %s: %w", side.name, err)
			}
		}
	}
	return nil
}

// checkSubjects fails if the stream's subjects, with or without the fence prefix, would overlap
// with another stream's, or if they overlap with a reserved subject.
func (r *moveRun) checkSubjects(ctx context.Context, t *transfer) error {
	c := t.atSource.config
	if i := slices.IndexFunc(r.Reserved, c.overlapsSubject); i >= 0 && !t.atSource.extraConfig.NoAck {
		return fmt.Errorf("its subjects overlap with %s, which the target reserves: change them first", r.Reserved[i])
	}
	type need struct {
		side    string
		client  *control.Client
		subject string
	}
	for _, subject := range c.Subjects {
		for _, at := range []need{
			{side: "target", client: r.to.Client, subject: subject},                      // once it is open
			{side: "target", client: r.to.Client, subject: fence.MovePrefix + subject},   // while it is arriving
			{side: "source", client: r.from.Client, subject: fence.MovePrefix + subject}, // once it is fenced
		} {
			names, err := streamsWith(ctx, at.client, at.subject)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(names, func(n string) bool { return n != c.Name && n != guardName(c.Name) }); i >= 0 {
				return fmt.Errorf("it needs the subject %s, which overlaps with stream %s at the %s: change or delete "+
					"that stream first", at.subject, names[i], at.side)
			}
		}
	}
	return nil
}

// checkOrigins fails if one of the stream's origins, the streams that it mirrors or sources, stays active at the
// source.
func (r *moveRun) checkOrigins(ctx context.Context, t *transfer) error {
	for _, o := range t.atSource.config.origins() {
		if !slices.Contains(r.unselected, o.Name) {
			continue
		}
		s, err := getStreamWithRetry(ctx, r.From, o.Name)
		if err != nil {
			return err
		}
		if !s.inStage(fence.Left) {
			return fmt.Errorf("it mirrors or sources stream %s, which stays: move both", o.Name)
		}
	}
	return nil
}

// checkExternalOrigins fails if the stream drains an origin in another account or domain, that is, if the origin drops
// each message once it is copied (see drain.go).
//
// The move would not fence that origin, and the fenced stream stays at the source and keeps copying.
// Each message that it took out of the origin from then on would never reach the target. The move
// cannot stop the copying either: it does not pause a feed in another account or domain, and it could
// not give a mirror its origin back in a rollback.
func (r *moveRun) checkExternalOrigins(ctx context.Context, t *transfer) error {
	c := t.atSource.config
	if c.Sealed || !slices.ContainsFunc(c.allOrigins(), origin.isExternal) {
		return nil
	}
	var drained []origin
	err := retryFor(ctx, responseTimeout, func() (err error) {
		drained, err = c.drainedOrigins(ctx, r.From)
		return err
	})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(drained, origin.isExternal)
	if i < 0 {
		return nil
	}
	return fmt.Errorf("at the source it would keep taking messages out of %s, which is in another account or domain "+
		"and may be a work queue or an interest stream: stop the publishers of %[1]s, remove that source or mirror "+
		"setting, and add %[1]s as a source at the target after the move; if %[1]s has limits retention, let this login "+
		"request %s.STREAM.INFO.%[1]s instead; or leave the stream out with --skip", drained[i].Name,
		strings.TrimSuffix(drained[i].External.ApiPrefix, "."))
}

// checkFenceAccepted checks that the source would accept the fenced configuration, without applying
// it. It asks the source to create the stream: nats-server validates the configuration before it
// notices that the name is in use.
func (r *moveRun) checkFenceAccepted(ctx context.Context, t *transfer) error {
	changes := t.atSource.fenceChanges(r.stamp(fence.Leaving))
	changes["sealed"] = false // nats-server does not create a sealed stream
	config, err := changes.set(t.atSource.RawConfig)
	if err != nil {
		return err
	}
	err = callWithin(ctx, attemptTimeout, r.From, "STREAM.CREATE."+t.name(), config, nil)
	if hasCode(err, server.JSStreamInvalidConfigF, server.JSMirrorMaxMessageSizeTooBigErr,
		server.JSSourceMaxMessageSizeTooBigErr) {
		return fmt.Errorf("nats-server %s would refuse the fence: %s; change that setting, or upgrade the source first",
			r.from.version, reason(err))
	}
	return nil
}

// checkContent checks that the target can restore the stream's messages. That requires reading the whole stream, which
// it does only in a dry run or if one of these problems is possible:
//   - The target has a lower max_payload, which a message may exceed.
//   - It is unknown how far the stream has copied one of its origins, and its messages may not show that either.
func (r *moveRun) checkContent(ctx context.Context, t *transfer) error {
	if t.atSource.config.inMemory() && !r.to.versionAtLeast(versionArchive) {
		return fmt.Errorf("it is in memory, and nats-server %s restores only files: upgrade the target to %s, or leave "+
			"it out with --skip", r.to.version, versionArchive)
	}
	limit := r.To.Conn().MaxPayload()
	targetLimitIsLower := limit < r.From.Conn().MaxPayload()
	c := t.atSource.config
	if !targetLimitIsLower && !r.DryRun {
		if !t.atSource.needsPositions() {
			return nil
		}
		if positions := currentPositions(ctx, r.From, c.Name, mayBeBusy); len(positions) == len(c.Sources) {
			return nil
		}
	}
	if err := retryFor(ctx, responseTimeout, func() error { return r.read(ctx, t) }); err != nil {
		return err
	}
	t.spool.removeFile() // read has made a local copy, of which only maxMsgSize is needed
	if targetLimitIsLower && t.spool.maxMsgSize > limit {
		return fmt.Errorf("it has a message of %d bytes, and the target accepts at most %d: raise its max_payload first",
			t.spool.maxMsgSize, limit)
	}
	return nil
}

// noteDifferences adds notes about what will be different at the target.
func (r *moveRun) noteDifferences(_ context.Context, t *transfer) error {
	c := t.atSource.config
	localOrigins := len(c.origins())
	hasExternalOrigin := localOrigins < len(c.Sources) || (localOrigins == 0 && c.Mirror != nil)
	if hasExternalOrigin {
		r.note("stream %s: mirrors or sources a stream in another account or domain, which the target must be able to reach",
			c.Name)
	}
	if c.Retention != "limits" {
		r.note("stream %s: no longer detects duplicates of messages that it has removed after their ack", c.Name)
	}
	if r.NoPlacement && c.Placement != nil {
		r.note("stream %s: loses its placement", c.Name)
	}
	if r.replicas(t) == 1 && r.Replicas == 0 && r.To.Conn().ConnectedClusterName() != "" {
		r.note("stream %s: has one replica, as at the source; --replicas changes that", c.Name)
	}
	if len(t.consumers) > 0 && !r.from.versionAtLeast(versionConsumerPause) {
		r.note("stream %s: nats-server %s cannot pause consumers: messages delivered during the move are redelivered",
			c.Name, r.from.version)
	}
	for _, consumer := range t.consumers {
		if consumer.transferable() && strings.HasPrefix(consumer.config.DeliverSubject, nats.InboxPrefix) {
			r.note("consumer %s/%s: pushes to %s, where membershipd lets only administrators subscribe", c.Name,
				consumer.Name, consumer.config.DeliverSubject)
		}
	}
	return nil
}
