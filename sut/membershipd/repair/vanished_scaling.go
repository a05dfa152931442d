package repair

import (
	"fmt"
	"path"
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file extends vanished.go to a stream that was being scaled up or moved when its only replica vanished.
//
// Such a stream has more peers and a new Raft group name, and its assignment does not tell whether another peer has
// copied the messages in time. Its next election does: a replica without messages can lead only if no other replica has
// them. So an inventory also names each stream by its creation time, and keeps that name when the stream gains peers.
// If the store lacked such a stream at the start, the stream is a suspect. It is lost if this node leads it while it is
// empty, and has survived if this node gets its messages first.

// incarnation is a stream's second name in an inventory.
func incarnation(a seam.Asset) string {
	return fmt.Sprintf("%s/%s@%d", a.Account, a.Stream, a.Created.UnixNano())
}

// emptyLeaders records the streams that this node has led without messages, for as long as there can be suspects.
type emptyLeaders struct {
	mu      sync.Mutex
	targets map[string]bool // as ACCOUNT/STREAM; nil if there are no suspects
}

// NoteLeadership must be called when this node becomes a stream's leader, before the stream accepts writes.
func (g *Guard) NoteLeadership(account, stream string) {
	g.ledEmpty.mu.Lock()
	defer g.ledEmpty.mu.Unlock()
	if g.ledEmpty.targets != nil && !g.hasStoredMessages(seam.Asset{Account: account, Stream: stream}) {
		g.ledEmpty.targets[path.Join(account, stream)] = true
	}
}

// decideSuspects reports the suspects that are lost, and returns the ones that are still undecided.
func (g *Guard) decideSuspects(js *seam.JetStream, suspects []string) (undecided []string) {
	for _, a := range js.Assets() {
		if len(suspects) == 0 || a.Consumer != nil || !slices.Contains(suspects, incarnation(a)) {
			continue
		}
		refilled := g.hasStoredMessages(a) // read this first: an empty leader may store new messages at any time
		g.ledEmpty.mu.Lock()
		lost := g.ledEmpty.targets[path.Join(a.Account, a.Stream)]
		g.ledEmpty.mu.Unlock()
		if lost {
			if err := g.recordVanished([]seam.Asset{a}); err != nil {
				g.log.Warn("cannot record the loss of a stream", "what", a.Name(), "error", err)
			}
		} else if !refilled && slices.Contains(a.Peers, g.peerID) {
			undecided = append(undecided, incarnation(a))
		}
	}
	if len(undecided) == 0 {
		g.ledEmpty.mu.Lock()
		defer g.ledEmpty.mu.Unlock()
		g.ledEmpty.targets = nil
	}
	return undecided
}
