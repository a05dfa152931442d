package repair

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file extends vanished.go to a stream that was being scaled up or moved when its only replica vanished.
//
// Such a stream has more peers and a new Raft group name, and its assignment does not tell whether another peer has
// copied the messages in time. So an inventory also names each stream by its creation time, and keeps that name when
// the stream gains peers. If the store lacked such a stream at the start, the stream is a suspect, and is judged by
// the first of these rules that applies:
//
//   - It is lost if this node has led it without messages. That is possible only if no other replica has them, and the
//     peers may have copied the new, empty stream since.
//   - It has survived if another peer has a complete copy.
//   - It is lost if every other peer has said that its copy is incomplete.

// incarnation is a stream's second name in an inventory.
func incarnation(a seam.Asset) string {
	return fmt.Sprintf("%s/%s@%d", a.Account, a.Stream, a.Created.UnixNano())
}

// streamsNamed returns the streams whose incarnation is among the sorted names.
func streamsNamed(js *seam.JetStream, names []string) (found []seam.Asset) {
	for _, a := range js.Assets() {
		if a.Consumer == nil && has(names, incarnation(a)) {
			found = append(found, a)
		}
	}
	return found
}

// NoteLeadership must be called when this node becomes a stream's leader, before the stream accepts writes.
func (g *Guard) NoteLeadership(account, stream string) {
	ledEmpty := g.ledEmpty.Load()
	if ledEmpty != nil && !g.hasStoredMessages(seam.Asset{Account: account, Stream: stream}) {
		ledEmpty.Store(path.Join(account, stream), true)
	}
}

// judgeSuspects reports the suspects that are lost, and returns the ones that need another attempt. Both lists are
// sorted incarnations.
func (g *Guard) judgeSuspects(ctx context.Context, nc *nats.Conn, js *seam.JetStream, suspects []string) []string {
	said, err := g.askBriefly(ctx, nc, question{AsksForCopies: suspects})
	if err != nil {
		return suspects
	}
	var undecided []string
	for _, a := range streamsNamed(js, suspects) {
		survived, unheard := false, slices.DeleteFunc(slices.Clone(a.Peers), func(p string) bool { return p == g.peerID })
		for _, answer := range said {
			if complete, knows := answer.CompleteCopies[incarnation(a)]; knows {
				survived = survived || complete
				unheard = slices.DeleteFunc(unheard, func(p string) bool { return p == store.PeerID(answer.Node) })
			}
		}
		_, ledEmpty := g.ledEmpty.Load().Load(path.Join(a.Account, a.Stream))
		switch {
		case !ledEmpty && survived:
		case !ledEmpty && len(unheard) > 0, g.recordVanished([]seam.Asset{a}) != nil:
			undecided = append(undecided, incarnation(a))
		}
	}
	slices.Sort(undecided)
	return undecided
}

// completeCopies tells for each of the sorted incarnations whether this node has all of its messages. It leaves out the
// streams whose replica has not started.
func (g *Guard) completeCopies(names []string) map[string]bool {
	srv := g.server.Load()
	if srv == nil {
		return nil
	}
	js := seam.JetStreamOf(srv)
	if js == nil {
		return nil
	}
	complete := map[string]bool{}
	for _, a := range streamsNamed(js, names) {
		switch r := js.Replica(a); {
		case a.Err != nil:
			complete[incarnation(a)] = false
		case r.Exists && g.isOnlyHere(a):
			complete[incarnation(a)] = g.hasStoredMessages(a)
		case r.Exists && r.Node != nil && r.Running:
			// Until a replica has a vote, the leader acknowledges writes without it.
			votes := slices.Contains(r.Node.VotingPeerNames(), g.peerID)
			complete[incarnation(a)] = votes && !r.InStreamCatchUp && g.hasStoredMessages(a)
		}
	}
	return complete
}
