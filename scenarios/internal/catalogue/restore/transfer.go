package restore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/sut/cluster"
)

// This file makes a kill land while a backup or a restore transfers the stream.
//
// At full speed the transfer can be over before a fault is injected. So the command connects through a [throttle],
// which slows the transfer down after the first eighth of the stream. The scenario then kills the peer, which is the
// node that sends or receives the stream, and releases the throttle:
//
//	start the command -> throttle takes effect -> find the peer -> kill it -> check the byte count -> release
//
// The byte count tells how far the transfer is, because the stream is incompressible and far larger than anything else
// that the command transfers. The kill counts as an interruption only if less than half of the stream had passed when
// the peer was seen dead. The other half is a margin for data that the peer has sent but the throttle has not forwarded
// yet, which a backup's window limits to 1 MiB.

const (
	slowAfterFraction = 8 // the throttle takes effect after 1/8 of the stream
	lateFraction      = 2 // a kill after 1/2 of the stream may have missed the transfer

	transferLimit = 2 * time.Minute // until the transfer is under way; a restore first saves the stream it replaces
)

// A transfer is a backup or restore command that the scenario interrupts.
type transfer struct {
	archive   *archive
	direction direction
	command   operator.Command

	throttle    *throttle
	stopProxies context.CancelFunc
	peerFound   bool // the victim of the kill was sending or receiving the stream
	interrupted bool // the peer died during the transfer
}

// peer selects the node that start has chosen as the victim.
func (t *transfer) peer() faults.Selector { return engine.Chosen(t.peerName()) }

func (t *transfer) peerName() string { return "peer of " + t.command.Name }

// start runs the command, waits until its transfer is throttled, and chooses the victim. If the transfer is never seen,
// it chooses any node, so that the run continues and the command's exit code is still checked.
func (t *transfer) start(ctx context.Context, r *engine.Run, args ...string) error {
	leaderBefore, err := r.Select(ctx, faults.Leader(archiveReplicas))
	if err != nil {
		return err
	}
	if err := t.startThrottled(ctx, r, args); err != nil {
		return err
	}
	victim := leaderBefore[0]
	err = r.Until(ctx, transferLimit, "transfer of "+stream, func(ctx context.Context) bool {
		if t.throttle.slowed() {
			if peer, ok := t.findPeer(ctx, r, leaderBefore[0]); ok {
				victim, t.peerFound = peer, true
			}
		}
		return t.peerFound || t.command.Exited() || t.tooLate()
	})
	if err != nil && !errors.Is(err, engine.ErrClusterFailed) {
		return err
	}
	return engine.Choose(t.peerName(), faults.Nodes(victim)).Do(ctx, r)
}

func (t *transfer) startThrottled(ctx context.Context, r *engine.Run, args []string) error {
	t.throttle = &throttle{direction: t.direction, slowAfter: t.archive.original.payloadBytes / slowAfterFraction}
	// If the steps end early, wait is never called, and the proxies stop with the run.
	proxyCtx, stop := context.WithCancel(ctx)
	t.stopProxies = stop
	var servers []string
	for _, n := range r.Cluster.Nodes() {
		server, err := t.throttle.proxy(proxyCtx, n.Endpoints().Client)
		if err != nil {
			return err
		}
		servers = append(servers, server)
	}
	return t.command.StartVia(ctx, r, servers, args...)
}

// findPeer returns the node that sends or receives the stream. leaderBefore led the stream before the command started.
func (t *transfer) findPeer(ctx context.Context, r *engine.Run, leaderBefore cluster.NodeID) (cluster.NodeID, bool) {
	if t.direction == upload {
		return findReceiver(ctx, r)
	}
	// The stream leader sends the snapshot. After a leader change, either leader could be the sender.
	leader, err := r.Select(ctx, faults.Leader(archiveReplicas))
	return leaderBefore, err == nil && leader[0] == leaderBefore
}

// findReceiver returns the only node that stores messages of the stream. During an upload that is the receiver,
// because the replaced stream has been deleted, and the followers catch up only afterwards.
func findReceiver(ctx context.Context, r *engine.Run) (cluster.NodeID, bool) {
	var holders []cluster.NodeID
	for _, n := range r.Cluster.Nodes() {
		disk, ok := n.(cluster.Editable)
		if !ok {
			return "", false
		}
		files, err := disk.Files(ctx)
		if err != nil {
			return "", false // a file may have been deleted during the listing; the caller retries
		}
		for _, f := range files {
			if strings.Contains(f.Path, "/streams/"+stream+"/msgs/") && f.Size >= payloadBytes {
				holders = append(holders, n.ID())
				break
			}
		}
	}
	if len(holders) != 1 {
		return "", false
	}
	return holders[0], true
}

// tooLate reports whether a kill can no longer be shown to interrupt the transfer.
func (t *transfer) tooLate() bool {
	return t.throttle.forwarded.Load() >= t.archive.original.payloadBytes/lateFraction
}

// resume returns the step that follows the kill. It records whether the kill interrupted the transfer, and lets the
// command continue at full speed.
func (t *transfer) resume() engine.Step {
	return engine.Do("stop throttling "+t.command.Name, func(_ context.Context, r *engine.Run) error {
		t.interrupted = t.peerFound && !t.tooLate()
		forwarded, size := t.throttle.forwarded.Load(), t.archive.original.payloadBytes
		t.throttle.released.Store(true)
		r.Note("progress of "+t.command.Name+" at the kill",
			fmt.Sprintf("%d of %d bytes transferred; peer found: %t", forwarded, size, t.peerFound))
		return nil
	})
}

// wait returns the command's exit code.
func (t *transfer) wait(ctx context.Context) (int, error) {
	defer t.stopProxies()
	return t.command.Wait(ctx)
}
