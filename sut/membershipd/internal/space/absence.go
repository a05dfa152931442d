package space

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// A node "steps out" when it stops its server for lack of disk space. This file decides when it starts the server
// again. It returns for one of two reasons: it has room to catch up and still have ample space, or the other nodes need
// it and the catch-up fits on its disk. To estimate the catch-up, it compares the size of its streams with their size
// on the other nodes. A purge on the others thus lets the node return, even though its own disk is as full as before.
//
// Each disk has a reserve for writes that cannot be refused. Free space is "ample" from 5/4 of that reserve, and
// "exhausted" below half of it. While its server is stopped, the node asks the others over a temporary connection.

const (
	// A reason to return must hold for at least this long. That also gives the routes time to connect.
	minStableTime = 2 * time.Second
	// If the node steps out again within relapseWindow of returning, the time for which it must have room doubles, up
	// to maxStableTime.
	relapseWindow, maxStableTime = 10 * time.Minute, 2 * time.Minute
	// listTimeout is the timeout for a question about streams, for which the other nodes must walk their directories.
	listTimeout = 3 * time.Second
)

// A ReturnGate keeps a node that lacks disk space from starting its server. It is kept across server restarts within
// one process. The zero value is a node that has not stepped out.
type ReturnGate struct {
	// isOut means that the other nodes have been found to do without this one: either the running node stepped out, or
	// the node started with an exhausted disk and Wait saw that the others can spare it.
	isOut bool

	stableTime time.Duration // how long the node must have room before it returns
	returnedAt time.Time
	growth     int64 // bytes by which catching up will grow this node's store; negative after a purge
}

// MarkSteppedOut records that the node has stepped out.
func (g *ReturnGate) MarkSteppedOut() {
	if time.Since(g.returnedAt) > relapseWindow {
		g.stableTime = 0
	}
	g.isOut = true
	doubled := max(2*g.stableTime, minStableTime)
	g.stableTime = min(doubled, maxStableTime)
	g.growth = 0
}

// Wait blocks until the node has room to catch up, or the other nodes need it. It returns immediately if the node has
// not stepped out, unless the disk is exhausted and the cluster has at least three nodes. setReason receives the
// reason for the wait, and "" when the wait ends.
func (g *ReturnGate) Wait(ctx context.Context, c Config, connect streams.Connector, setReason func(string)) error {
	volume := c.Volume()
	wouldStay := !volume.Exhausted() || c.ClusterSize() < 3 // a smaller cluster has no quorum without this node
	if !g.isOut && wouldStay {
		return nil
	}
	setReason(volume.shortageMessage())
	defer setReason("")
	nc, stop, err := connect()
	if err != nil {
		return err
	}
	defer stop()
	waitForAll := func(answers) bool { return false }
	for lastWithoutRoom, lastNotNeeded := time.Now(), time.Now(); ; {
		askedAt := time.Now()
		replies := c.ask(ctx, nc, question{Streams: true}, listTimeout, waitForAll)
		volume = c.Volume()
		hasRoom, needed := g.reasonsToReturn(c, volume, replies)
		if !hasRoom {
			lastWithoutRoom = time.Now()
		}
		if !needed {
			lastNotNeeded = time.Now()
		}
		// Measure up to the start of the question, so that one slow question cannot fill the whole period.
		roomIsStable := askedAt.Sub(lastWithoutRoom) >= max(g.stableTime, minStableTime)
		needIsStable := askedAt.Sub(lastNotNeeded) >= minStableTime
		if roomIsStable || needIsStable {
			g.isOut = false
			g.returnedAt = time.Now()
			return ctx.Err()
		}
		setReason(fmt.Sprintf("this node stays out until its disk has space: %d MiB are free, and it needs %d MiB to "+
			"catch up; purge or delete streams, remove other files, or enlarge the disk", volume.Free>>20,
			g.spaceToReturn(volume)>>20))
		if !await.Sleep(ctx, reportInterval) {
			return ctx.Err()
		}
	}
}

// spaceToReturn returns the free space that the node needs in order to return. It is never zero, because even applying
// a purge needs some space.
func (g *ReturnGate) spaceToReturn(v Volume) int64 {
	return max(v.ampleLevel()+g.growth, v.Reserve()/64)
}

// reasonsToReturn evaluates the two reasons to return, and updates g.growth and g.isOut. needed is false if catching up
// would fill the disk, because the node would then be of no use to a quorum.
func (g *ReturnGate) reasonsToReturn(c Config, volume Volume, replies answers) (hasRoom, needed bool) {
	assigned, growth := c.estimateGrowth(replies)
	g.updateGrowth(growth, replies)
	available := nodesWithRoom(replies.reports())
	// Once the node is out, only a lost quorum calls it back, not another node's shortage. Otherwise it would keep
	// stepping out and returning.
	if g.isOut {
		available = replies.nodes()
		// Nor does it return for streams with one or two replicas, unless they are marked as vital.
		assigned = slices.DeleteFunc(assigned, Stream.mayStop)
	}
	spared := c.whyNeeded(volume, assigned, available) == "" // the available nodes can do without this one
	// A node that starts with an exhausted disk counts as out from the moment that the others can spare it.
	g.isOut = g.isOut || spared
	hasRoom = volume.Free >= g.spaceToReturn(volume)
	catchUpFits := g.growth < volume.Free
	return hasRoom, !spared && catchUpFits
}

// updateGrowth records a new estimate of the growth. A node that is not caught up may not know all streams, so if only
// such nodes have replied, the estimate can rise but not fall.
func (g *ReturnGate) updateGrowth(growth int64, replies answers) {
	anyCaughtUp := slices.ContainsFunc(replies, func(a answer) bool { return a.CaughtUp })
	if anyCaughtUp || growth > max(g.growth, 0) {
		g.growth = growth
	}
}

// estimateGrowth returns the streams that are assigned to this node, with their local sizes, and the bytes by which
// its store will grow when it catches up. It assumes that each stream reaches the largest size that any node reported.
func (c Config) estimateGrowth(replies answers) (assigned []Stream, growth int64) {
	largest := map[string]Stream{}
	for _, a := range replies {
		for _, s := range a.Streams {
			if s.Bytes >= largest[c.streamDir(s)].Bytes {
				largest[c.streamDir(s)] = s
			}
		}
	}
	for streamDir, s := range largest {
		expectedSize := s.Bytes
		s.Bytes = dirSize(streamDir)
		if expectedSize == 0 { // no other replica has answered
			expectedSize = s.Bytes
		}
		assigned = append(assigned, s)
		growth += expectedSize
	}
	// Subtract whole accounts, so that streams that were deleted in the meantime count as space to be freed.
	for _, account := range []string{streams.AccountBus, streams.AccountControl} {
		growth -= dirSize(c.streamDir(Stream{Account: account}))
	}
	return assigned, growth
}
