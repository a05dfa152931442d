package repair

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/store"
)

// Subject is where nodes ask each other about copies. It is in CONTROL, which no user can reach.
const Subject = "unibus.internal.copies"

const (
	partSize      = 256 << 10        // of what a node sends; a record may be larger than a message may be
	partWithin    = 10 * time.Second // in which the next one must come
	askWithin     = 3 * time.Second  // for all testimonies; a node that is late is asked again
	headerExcerpt = "Unibus-Excerpt" // of the last part: a shipment
)

// question is about the messages, or entries, between two sequences of one stream or Raft log. With
// Before 0 it is about a log as a whole.
type question struct {
	Node   string `json:"node"`           // that asks
	From   string `json:"from,omitempty"` // the node that is to send its records; "" asks all for a testimony
	Target string `json:"target"`         // "BUS/ORDERS", or the name of a Raft log
	Log    bool   `json:"log"`
	After  uint64 `json:"after"`
	Before uint64 `json:"before"`
	// Created leaves out copies of another stream with the same name; zero for any.
	Created time.Time `json:"created,omitzero"`
	// AllLogs asks where each Raft log ends, instead of all this.
	AllLogs bool `json:"all_logs,omitempty"`
	// Turn asks whether the node may restart, instead of all this.
	Turn bool `json:"turn,omitempty"`
	// RecallsInventory asks for the inventory that the asking node has last announced, instead of all this.
	RecallsInventory bool `json:"recalls_inventory,omitempty"`
	// AsksForCopies asks which of these streams the node has completely, instead of all this. See vanished_scaling.go.
	AsksForCopies []string `json:"asks_for_copies,omitempty"`
	// Announces makes this an announcement of the node's Inventory, which gets no answer. See vanished.go.
	Announces bool     `json:"announces,omitempty"`
	Inventory []string `json:"inventory,omitempty"`
}

func (q question) wholeLog() bool { return q.Log && q.Before == 0 }

// answer is a testimony. For a log as a whole it says where the log ends.
type answer struct {
	testimony
	raftLogs

	End        store.Position `json:"end"`
	StaysReady bool           `json:"stays,omitempty"` // the node is ready, and not about to restart
	Size       int            `json:"size,omitempty"`  // of the cluster; 0 unless the node is ready
	// ServesClients is StaysReady for a node that may have replicas that are not current.
	ServesClients bool `json:"serves,omitempty"`
	// CompleteCopies answers question.AsksForCopies.
	CompleteCopies map[string]bool `json:"complete_copies,omitempty"`
	// Inventory answers question.RecallsInventory.
	Inventory []string `json:"inventory,omitempty"`
}

// shipment describes what came before it.
type shipment struct {
	Size     int    `json:"size"`
	End      uint64 `json:"end"`
	Reach    uint64 `json:"reach"`
	Damaged  bool   `json:"damaged"`
	Snapshot string `json:"snapshot,omitempty"` // the name of the file, if that was asked for
	Err      string `json:"err,omitempty"`
}

// Answer tells another node what this one has. It reads the files, whether the server runs or not.
func (g *Guard) Answer(m *nats.Msg) {
	var q question
	if json.Unmarshal(m.Data, &q) != nil || q.Node == g.cfg.Name || q.From != "" && q.From != g.cfg.Name {
		return
	}
	if q.From != "" {
		g.send(m, q)
		return
	}
	if q.Announces {
		if err := g.inventories.save(q.Node, q.Inventory); err != nil { // the node announces it again
			g.log.Debug("cannot save a node's inventory", "of", q.Node, "error", err)
		}
		return
	}
	if body, err := json.Marshal(g.testify(q)); err == nil {
		_ = m.Respond(body) // who asks asks again
	}
}

func (g *Guard) testify(q question) answer {
	a := answer{testimony: testimony{Node: g.cfg.Name}}
	if g.cfg.Ready != nil && g.cfg.Ready() {
		a.Size = g.cfg.ClusterSize()
	}
	if q.Turn {
		a.StaysReady, a.ServesClients = g.turnStatus()
		return a
	}
	if q.RecallsInventory {
		a.Inventory = g.inventories.of(q.Node)
		return a
	}
	if len(q.AsksForCopies) > 0 {
		a.CompleteCopies = g.completeCopies(q.AsksForCopies)
		return a
	}
	if q.AllLogs {
		a.raftLogs = g.raftLogs(context.Background())
		return a
	}
	s, ok := g.find(q.Target, q.Log)
	if !ok || !q.Created.IsZero() && !q.Created.Equal(s.Config.Created) {
		return a
	}
	a.HasCopy, a.Created = true, s.Config.Created
	ctx, cancel := context.WithTimeout(context.Background(), askWithin)
	defer cancel()
	if q.wholeLog() {
		found, err := s.Audit(ctx)
		a.End, _ = s.End(ctx) // zero for none
		a.Whole = err == nil && len(found.Damaged) == 0 && a.End.Index > 0
		return a
	}
	records, certain, err := s.Count(ctx, q.After, q.Before)
	if err != nil {
		return a
	}
	// A log lacks no entry. A stream may: its messages can be deleted.
	a.Whole = records == q.Before-q.After-1 || certain && !q.Log && !g.hasKnownGap(q) && g.filesAreComplete(s, q)
	if !a.Whole && !certain && !q.Log && a.Size == 0 && g.logMayHold(ctx, s, q) {
		a.Replays = !g.flushReplayed(s) // the next question is answered from the files
	}
	return a
}

func (g *Guard) send(m *nats.Msg, q question) {
	ship, body := shipment{}, []byte(nil)
	s, ok := g.find(q.Target, q.Log)
	var err error
	switch {
	case !ok:
		err = errors.New("there is no replica")
	case q.wholeLog():
		var snap store.Snapshot
		snap, err = s.Snapshot()
		ship.Snapshot, body = snap.Name, snap.Data
	default:
		var x store.Excerpt
		x, err = s.Excerpt(context.Background(), q.After, q.Before)
		ship.End, ship.Reach, ship.Damaged, body = x.End, x.Reach, x.Damaged, x.Records
	}
	if ship.Size = len(body); err != nil {
		ship.Err = err.Error()
	}
	for part := range slices.Chunk(body, partSize) {
		if m.Respond(part) != nil {
			return // who asks does so again
		}
	}
	if last, err := json.Marshal(ship); err == nil {
		_ = m.RespondMsg(&nats.Msg{Header: nats.Header{headerExcerpt: {string(last)}}})
	}
}

// others are the other nodes, seen from one that does not run yet. It connects to them when it has
// a question, and answers theirs from then on.
type others struct {
	connect streams.Connector
	answer  func(*nats.Msg)
	self    string
	size    int // of the cluster; a ready node corrects it, because members may have come or gone meanwhile

	// present names the nodes that have answered in this round of the repair; see [others.askPresent].
	present []string

	nc   *nats.Conn
	stop func()
}

func (g *Guard) others(connect streams.Connector) *others {
	return &others{connect: connect, answer: g.Answer, self: g.cfg.Name, size: g.cfg.ClusterSize()}
}

func (o *others) conn() (*nats.Conn, error) {
	if o.nc != nil {
		return o.nc, nil
	}
	nc, stop, err := o.connect()
	if err != nil {
		return nil, err
	}
	if _, err := nc.Subscribe(Subject, o.answer); err != nil {
		stop()
		return nil, fmt.Errorf("listen for questions about replicas: %w", err)
	}
	o.nc, o.stop = nc, stop
	return nc, nil
}

func (o *others) close() {
	if o.stop != nil {
		o.stop()
	}
}

// ask gathers what all say. It waits no longer once one of them is enough.
func (o *others) ask(ctx context.Context, q question, enough func(answer) bool) (said []answer, err error) {
	q.Node = o.self
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	first := o.nc == nil
	nc, err := o.conn()
	if err != nil {
		return nil, err
	}
	if first && !q.AllLogs { // WaitUntilReplicated asks again by itself
		o.awaitRoutes(ctx)
	}
	streams.Ask(ctx, nc, Subject, body, askWithin, func(m *nats.Msg) bool {
		var a answer
		if json.Unmarshal(m.Data, &a) != nil || a.Node == o.self || !streams.ValidName(a.Node) ||
			slices.ContainsFunc(said, func(b answer) bool { return b.Node == a.Node }) {
			return false
		}
		said, o.size = append(said, a), cmp.Or(a.Size, o.size)
		return enough(a) || len(said) >= o.size-1
	})
	return said, nil
}

// awaitRoutes repeats a cheap question until all answer. One that leaves before the routes are there is
// lost, and costs askWithin.
func (o *others) awaitRoutes(ctx context.Context) {
	for range retryInterval / firstPatience {
		round, cancel := context.WithTimeout(ctx, firstPatience)
		said, _ := o.ask(round, question{Turn: true}, func(answer) bool { return false })
		cancel()
		if len(said) >= o.size-1 {
			return
		}
	}
}

// fetch has one node send its records.
func (o *others) fetch(ctx context.Context, q question) (ship shipment, body []byte, err error) {
	q.Node = o.self
	request, err := json.Marshal(q)
	if err != nil {
		return ship, nil, err
	}
	nc, err := o.conn()
	if err != nil {
		return ship, nil, err
	}
	inbox := nc.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		return ship, nil, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	if err := errors.Join(sub.SetPendingLimits(-1, -1), nc.PublishRequest(Subject, inbox, request)); err != nil {
		return ship, nil, err
	}
	for {
		part, cancel := context.WithTimeout(ctx, partWithin)
		m, err := sub.NextMsgWithContext(part)
		cancel()
		if err != nil {
			return ship, nil, fmt.Errorf("%s does not send %s: %w", q.From, q.Target, err)
		}
		last := m.Header.Get(headerExcerpt)
		if last == "" {
			body = append(body, m.Data...)
			continue
		}
		switch err := json.Unmarshal([]byte(last), &ship); {
		case err != nil:
			return ship, nil, err
		case ship.Err != "":
			return ship, nil, fmt.Errorf("%s does not send %s: %s", q.From, q.Target, ship.Err)
		case ship.Size != len(body):
			return ship, nil, fmt.Errorf("%s sent %d bytes of %s, %d arrived", q.From, ship.Size, q.Target, len(body))
		}
		return ship, body, nil
	}
}

var errNotWhole = errors.New("the replica is no longer intact")

// source reads the copy of another node. With whole it refuses one that is damaged.
func (o *others) source(node, target string, log, whole bool) store.Source {
	return func(ctx context.Context, after, before uint64) (store.Excerpt, error) {
		ship, body, err := o.fetch(ctx, question{From: node, Target: target, Log: log, After: after, Before: before})
		if err == nil && whole && ship.Damaged {
			err = fmt.Errorf("%s: %w", node, errNotWhole)
		}
		return store.Excerpt{Records: body, End: ship.End, Reach: ship.Reach, Damaged: ship.Damaged}, err
	}
}
