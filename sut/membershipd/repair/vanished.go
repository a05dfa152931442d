package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/store"
)

// This file reports a stream with one replica whose files have vanished, with their disk or their directory.
// nats-server silently creates such a stream again from its assignment, the meta group's record of it, and starts over
// at sequence 1.
//
// An assignment without files proves no loss, because a client may have created the stream while this node was down.
// So each node announces its inventory: the streams with one replica in which it has stored messages. All nodes keep
// all inventories on disk (inventory.go). A stream is lost if all of the following are true:
//
//   - Some node has it in this node's inventory.
//   - The store did not have it when this node started.
//   - This node has caught up with the meta group, and is still the stream's only peer.
//
// An inventory identifies a stream by the name of its Raft group, which a stream has even with one replica. The name is
// random, and changes when the stream is created again, restored or scaled up. So an outdated inventory never names a
// newer stream of the same name. vanished_scaling.go covers the time until a scale-up has made a second copy.
//
// The same holds for a durable consumer with one replica, which would silently start over by its deliver policy. It is
// in the inventory while it has a state file.

const (
	// streamsAtStartFile lists the streams and consumers that the store had at the start. It exists until they have been
	// compared with the inventory. A node that restarts before then would otherwise take the empty ones for the originals.
	streamsAtStartFile = "streams-at-start.json"
	// inventoryInterval is how often the node looks for streams that have stored their first message.
	inventoryInterval = time.Second
	// reannounceTicks is how often an unchanged inventory is sent again, for nodes that were down or have a new disk.
	reannounceTicks = 10
)

// NoteStreams records which streams the store has. Call it before anything changes the store.
func (g *Guard) NoteStreams() error {
	_, stored, err := g.listStore()
	if err != nil {
		return err
	}
	g.ledEmpty.Store(&sync.Map{})
	g.streamsAtStart = []string{}
	for _, s := range stored {
		if blocks, _ := s.BlockNumbers(); s.Err == nil || len(blocks) > 0 { // more than an empty directory
			g.streamsAtStart = append(g.streamsAtStart, s.Target())
		}
		for _, consumer := range s.ConsumersWithState() {
			g.streamsAtStart = append(g.streamsAtStart, s.Target()+"/"+consumer)
		}
	}
	file := filepath.Join(g.cfg.DataDir, streamsAtStartFile)
	var earlier []string
	if b, err := os.ReadFile(file); err == nil && json.Unmarshal(b, &earlier) == nil {
		slices.Sort(earlier)
		g.streamsAtStart = slices.DeleteFunc(g.streamsAtStart, func(target string) bool { return !has(earlier, target) })
	}
	slices.Sort(g.streamsAtStart)
	if err := g.saveStreamsAtStart(g.streamsAtStart); err != nil {
		g.log.Warn("cannot record which streams the store has", "error", err)
	}
	return nil
}

func (g *Guard) saveStreamsAtStart(targets []string) error {
	b, _ := json.Marshal(targets) // strings always can be
	return durable.Replace(filepath.Join(g.cfg.DataDir, streamsAtStartFile), b)
}

func has(sorted []string, s string) bool {
	_, found := slices.BinarySearch(sorted, s)
	return found
}

// KeepInventory reports the streams that have vanished, and then announces this node's inventory until ctx ends.
// [Guard.NoteStreams] must have run. knowsAssignments reports whether the node has caught up with the meta group.
func (g *Guard) KeepInventory(ctx context.Context, nc *nats.Conn, knowsAssignments func() bool) {
	js := seam.JetStreamOf(g.server.Load())
	if js == nil {
		return // the server is stopping
	}
	inventory, suspects, err := g.searchVanished(ctx, nc, js, knowsAssignments)
	if err != nil {
		return // ctx has ended
	}
	var announced []string
	for ticks, failing := 0, false; ; ticks++ {
		if len(suspects) > 0 {
			suspects = g.judgeSuspects(ctx, nc, js, suspects)
		}
		inventory = g.takeInventory(js, inventory)
		names := inventory
		if len(suspects) > 0 { // they stay in the inventory, so that a restart examines them again
			names = slices.Sorted(slices.Values(slices.Concat(inventory, suspects)))
		}
		due := ticks == 0 || ticks%reannounceTicks == 0 && len(names) > 0
		if due || failing || !slices.Equal(names, announced) {
			err := g.narrowSearch(js, suspects)
			if err == nil {
				err = g.announce(nc, names)
			}
			if err != nil && !failing && ctx.Err() == nil {
				g.log.Warn("cannot announce the streams with one replica: their loss may go unreported", "error", err)
			}
			announced, failing = names, err != nil
		}
		if !tick.Wait(ctx, inventoryInterval) {
			return
		}
	}
}

// searchVanished waits until the node has caught up with the meta group, and then retries [Guard.reportVanished] until
// it succeeds. It fails only if ctx ends.
func (g *Guard) searchVanished(ctx context.Context, nc *nats.Conn, js *seam.JetStream,
	knowsAssignments func() bool) (inventory, suspects []string, err error) {
	for {
		if knowsAssignments() {
			if inventory, suspects, err = g.reportVanished(ctx, nc, js); err == nil {
				return inventory, suspects, nil
			}
			g.log.Debug("the search for vanished streams will be retried", "error", err)
		}
		if !tick.Wait(ctx, inventoryInterval/4) {
			return nil, nil, ctx.Err()
		}
	}
}

// reportVanished reports the streams of this node's inventory that the store lacked at the start, and returns the rest
// of the inventory, apart from the suspects (vanished_scaling.go). It may be called again after an error.
func (g *Guard) reportVanished(ctx context.Context, nc *nats.Conn, js *seam.JetStream) (rest, suspects []string,
	_ error) {
	inventory, err := g.recallInventory(ctx, nc)
	if err != nil {
		return nil, nil, err
	}
	vanished := map[string][]seam.Asset{} // by stream; the stream itself comes before its consumers
	for _, a := range js.Assets() {
		stream := path.Join(a.Account, a.Stream)
		wasOnlyHere := g.isOnlyHere(a) && has(inventory, a.Group)
		hadFiles := has(g.streamsAtStart, path.Join(stream, a.ConsumerName))
		switch {
		case wasOnlyHere && !hadFiles:
			vanished[stream] = append(vanished[stream], a)
			continue
		case wasOnlyHere:
			rest = append(rest, a.Group)
		}
		switch {
		case a.Consumer != nil || !has(inventory, incarnation(a)):
		case hadFiles:
			rest = append(rest, incarnation(a))
		default:
			suspects = append(suspects, incarnation(a))
		}
	}
	for _, stream := range slices.Sorted(maps.Keys(vanished)) {
		if err := g.recordVanished(vanished[stream]); err != nil {
			return nil, nil, err
		}
	}
	slices.Sort(rest)
	slices.Sort(suspects)
	return rest, suspects, nil
}

// narrowSearch rewrites streamsAtStartFile so that it lacks only the suspects, or ends the search and removes the file
// if there are none. The change must be durable before a newer stream is announced. Otherwise the next start would find
// that stream in the inventory but not in the file, and report it as lost.
func (g *Guard) narrowSearch(js *seam.JetStream, suspects []string) error {
	if g.ledEmpty.Load() == nil {
		return nil // the search has ended
	}
	if len(suspects) > 0 {
		var cleared []string
		for _, a := range js.Assets() {
			if a.Consumer != nil || !has(suspects, incarnation(a)) {
				cleared = append(cleared, path.Join(a.Account, a.Stream, a.ConsumerName))
			}
		}
		return g.saveStreamsAtStart(cleared)
	}
	if err := os.Remove(filepath.Join(g.cfg.DataDir, streamsAtStartFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.SyncDir(g.cfg.DataDir); err != nil {
		return err
	}
	g.ledEmpty.Store(nil)
	return nil
}

// isOnlyHere reports whether a is a stream or a durable consumer whose only replica is on this node. It excludes the
// nodes bucket, whose records are written again every second.
func (g *Guard) isOnlyHere(a seam.Asset) bool {
	if a.Consumer != nil && a.Consumer.Durable == "" || len(a.Peers) != 1 || a.Peers[0] != g.peerID {
		return false
	}
	return a.Account != streams.AccountControl || a.Stream != streams.BucketStream(streams.BucketNodes)
}

// recordVanished saves and reports the loss of one stream, or else of some of its consumers. It does not report a
// stream twice.
func (g *Guard) recordVanished(assets []seam.Asset) error {
	first := assets[0]
	if g.knowsVanished(first.Group) {
		return nil
	}
	record, err := g.newQuarantine(&storedReplica{Stream: g.filesOf(first),
		why: "files were gone when the node started"})
	if err != nil {
		return err
	}
	if first.Consumer == nil {
		record.VanishedGroup = first.Group
	} else {
		for _, a := range assets {
			record.Consumers = append(record.Consumers, a.ConsumerName)
		}
	}
	record.Last = math.MaxUint64 // or an earlier release would remove the record as settled
	g.reportLoss(*record)
	return g.saveQuarantine(record)
}

// filesOf returns the directory of an asset's stream.
func (g *Guard) filesOf(a seam.Asset) store.Stream {
	return store.Stream{Account: a.Account, Name: a.Stream,
		Dir: filepath.Join(g.cfg.DataDir, jetstreamDir, a.Account, "streams", a.Stream)}
}

func (g *Guard) knowsVanished(group string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, record := range g.quarantines {
		if record.VanishedGroup == group {
			return true
		}
	}
	return false
}

// takeInventory returns the sorted names of the streams and consumers that only this node has, and that have stored a
// message or a state in a file. It does not examine the streams of the previous inventory again.
func (g *Guard) takeInventory(js *seam.JetStream, previous []string) (names []string) {
	for _, a := range js.Assets() {
		switch onlyHere := g.isOnlyHere(a); {
		case a.Consumer != nil:
			if onlyHere && g.filesOf(a).HasConsumerState(a.ConsumerName) {
				names = append(names, a.Group)
			}
		case onlyHere && (has(previous, a.Group) || g.hasStoredMessages(a)):
			names = append(names, a.Group, incarnation(a))
		case len(previous) > 0 && slices.Contains(a.Peers, g.peerID) && has(previous, incarnation(a)):
			names = append(names, incarnation(a))
		}
	}
	slices.Sort(names)
	return names
}

func (g *Guard) hasStoredMessages(a seam.Asset) bool {
	m, running := seam.FindStream(g.server.Load(), a.Account, a.Stream)
	if !running || m.Blocks() == nil || m.BeingRestored() { // the server deletes the files of a failed restore
		return false
	}
	var state server.StreamState
	m.Store().FastState(&state)
	return state.LastSeq >= max(m.Config().FirstSeq, 1)
}

// announce saves this node's inventory, and sends it to the other nodes.
func (g *Guard) announce(nc *nats.Conn, groups []string) error {
	body, _ := json.Marshal(question{Node: g.cfg.Name, Announces: true, Inventory: groups}) // cannot fail
	return errors.Join(nc.Publish(Subject, body), g.inventories.save(g.cfg.Name, groups))
}

// recallInventory returns the sorted union of this node's inventories, as this node and the others have stored them.
func (g *Guard) recallInventory(ctx context.Context, nc *nats.Conn) ([]string, error) {
	said, err := g.askBriefly(ctx, nc, question{RecallsInventory: true})
	if err != nil {
		return nil, err
	}
	names := g.inventories.of(g.cfg.Name)
	for _, a := range said {
		names = append(names, a.Inventory...)
	}
	slices.Sort(names)
	return names, nil
}

// askBriefly asks the other nodes, and fails unless those that answer form a majority with this node.
func (g *Guard) askBriefly(ctx context.Context, nc *nats.Conn, q question) ([]answer, error) {
	peers := &others{nc: nc, self: g.cfg.Name, size: g.cfg.ClusterSize()}
	if peers.size <= 1 {
		return nil, nil
	}
	// Nodes that are down must not delay the next announcement for long.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	said, err := peers.ask(ctx, q, func(answer) bool { return false })
	if err == nil && len(said) < peers.size/2 {
		err = fmt.Errorf("%d of %d other nodes answered", len(said), peers.size-1)
	}
	return said, err
}
