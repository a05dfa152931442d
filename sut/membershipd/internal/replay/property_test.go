package replay_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestRemovedMessagesStayRemoved runs random operations on a stream with many small blocks, and kills the server at
// random points. After every operation and every restart, the stream must contain exactly what a model predicts.
//
//workaround:test limit-forgotten
func TestRemovedMessagesStayRemoved(t *testing.T) {
	t.Parallel()
	checkAgainstModel(t, func(t *testing.T) disk { return killedDisk(t.TempDir()) })
}

// A disk holds a node's data directory.
type disk interface {
	dir() string
	// crash returns a copy of what a crash at this moment leaves.
	crash(t *testing.T, seed uint64) disk
}

// A killedDisk keeps every write, as after a kill of the process.
type killedDisk string

func (d killedDisk) dir() string { return string(d) }

func (d killedDisk) crash(t *testing.T, _ uint64) disk {
	var copied string
	servertest.WaitUntil(t, "no file goes away while it is copied", func() bool {
		copied = t.TempDir()
		return os.CopyFS(copied, os.DirFS(d.dir())) == nil
	})
	return killedDisk(copied)
}

// checkAgainstModel runs each seed on plain nats-server and on the daemon. The daemon must survive every crash, so
// it never does worse than plain nats-server. The plain run shows that the model describes nats-server itself, and
// tells whether a failure is the daemon's own.
func checkAgainstModel(t *testing.T, newDisk func(*testing.T) disk, hardSeeds ...uint64) {
	all := slices.Clone(hardSeeds)
	for seed := range *seeds {
		all = append(all, seed)
	}
	for _, seed := range slices.Compact(slices.Sorted(slices.Values(all))) {
		t.Run(fmt.Sprint("S", seed), func(t *testing.T) {
			t.Parallel()
			plain := runTrial(t, seed, newDisk(t), false)
			daemon := runTrial(t, seed, newDisk(t), true)
			t.Logf("of %d crashes, %d change the stream on plain nats-server and %d on the daemon", daemon.crashes,
				len(plain.wrong), len(daemon.wrong))
			if len(daemon.wrong) == 0 {
				return
			}
			first := daemon.wrong[0]
			alsoPlain := slices.ContainsFunc(plain.wrong, func(w wrongRestart) bool { return w.step == first.step })
			t.Errorf("after a crash, the messages %d are back and %d are lost (plain nats-server fails there too: %t):\n%s",
				first.resurrected, first.lost, alsoPlain, strings.Join(daemon.history[:first.step+1], "; "))
		})
	}
}

const trialSteps = 300

// A trial applies one seed's operations to a node and to the model. The operations depend only on the seed and the
// model, so plain nats-server and the daemon get the same operations.
type trial struct {
	t        *testing.T
	rng      *rand.Rand
	settings nodeSettings
	began    time.Time
	// skipWeight is how often the stream skips a sequence. Most streams never do.
	skipWeight int

	disk  disk
	node  *node
	model model

	history []string // of the steps
	crashes int
	wrong   []wrongRestart
}

// A wrongRestart is a crash after which the stream differs from the model.
type wrongRestart struct {
	step              int
	resurrected, lost []uint64
}

func runTrial(t *testing.T, seed uint64, d disk, daemon bool) *trial {
	r := &trial{t: t, rng: rand.New(rand.NewPCG(seed, 0)), disk: d, began: time.Now().Add(-time.Hour)}
	r.settings = nodeSettings{daemon: daemon,
		stream: server.StreamConfig{Name: "S", Storage: server.FileStorage, AllowMsgTTL: true, AllowRollup: true}}
	switch seed % 4 {
	case 1:
		r.skipWeight = 15
	case 2:
		r.settings.key = "only for a test"
	case 3:
		r.settings.stream.Compression = server.S2Compression
	}
	r.model.limits = limits{perSubject: 1 + r.rng.IntN(4)}
	r.model.limits.applyTo(&r.settings.stream)
	r.node = startNode(t, d.dir(), r.settings)
	defer func() { r.node.stop() }()

	// The bugs that this test looks for need a live message in an early block. Without one, nats-server deletes
	// every emptied block, because no tombstone in it is still needed.
	for i := range 4 {
		r.publish(fmt.Sprint("settled.", i), false)
	}
	for range trialSteps {
		r.history = append(r.history, r.step())
		if resurrected, lost := r.model.differences(sequences(r.node.store)); len(resurrected)+len(lost) > 0 {
			t.Fatalf("the running server (daemon: %t) has the extra messages %d, and lacks %d:\n%s", daemon,
				resurrected, lost, strings.Join(r.history, "; "))
		}
	}
	return r
}

// step runs a random operation, and describes it.
func (r *trial) step() string {
	operations := []struct {
		weight int
		run    func() string
	}{
		{40, func() string { return r.publish(r.subject(), false) }},
		{5, func() string { return r.publish(r.subject(), true) }},
		{2, func() string { return r.publish(fmt.Sprint("settled.", r.rng.IntN(8)), false) }},
		{r.skipWeight, r.skip},
		{4, r.rollUp},
		{6, r.purgeSubject},
		{1, r.purgeOldest},
		{10, r.delete},
		{3, r.expire},
		{2, r.changeLimits},
		{2, r.sync},
		{1, r.cleanUp},
		{1, r.restart},
		{8, r.crash},
	}
	total := 0
	for _, op := range operations {
		total += op.weight
	}
	pick := r.rng.IntN(total)
	for _, op := range operations[1:] {
		if pick -= op.weight; pick < 0 {
			return op.run()
		}
	}
	return operations[0].run()
}

// subject prefers one subject, whose overwrites put tombstones into most blocks.
func (r *trial) subject() string {
	if r.rng.IntN(2) == 0 {
		return "busy"
	}
	return fmt.Sprint("key.", r.rng.IntN(5))
}

// publish dates the message an hour back. So a message with a TTL expires at the next expire or restart.
func (r *trial) publish(subject string, hasTTL bool) string {
	r.model.publish(subject, hasTTL)
	var header []byte
	var ttl int64
	if hasTTL {
		header, ttl = []byte("NATS/1.0\r\nNats-TTL: 1\r\n\r\n"), 1
	}
	seq, body := r.model.lastSeq, make([]byte, []int{10, 10, 150, 400}[r.rng.IntN(4)])
	storedAt := r.began.Add(time.Duration(seq) * time.Millisecond)
	must(r.t, r.node.store.StoreRawMsg(subject, header, body, seq, storedAt.UnixNano(), ttl, false))
	return fmt.Sprintf("%d on %s (%d bytes, TTL %t)", seq, subject, len(body), hasTTL)
}

// skip does what an interest stream does with a message that no consumer wants.
func (r *trial) skip() string {
	r.model.lastSeq++
	_, err := r.node.store.SkipMsg(r.model.lastSeq)
	must(r.t, err)
	return fmt.Sprint("skip ", r.model.lastSeq)
}

// rollUp makes the two calls that nats-server makes for a message with the header Nats-Rollup: sub.
func (r *trial) rollUp() string {
	subject := r.subject()
	published := r.publish(subject, false)
	r.model.purge(subject, 1)
	_, err := r.node.store.PurgeEx(subject, 0, 1)
	must(r.t, err)
	return "roll up with " + published
}

func (r *trial) purgeSubject() string {
	subject, keep := r.subject(), r.rng.IntN(4)/3
	r.model.purge(subject, keep)
	_, err := r.node.store.PurgeEx(subject, 0, uint64(keep))
	must(r.t, err)
	return fmt.Sprintf("purge %s, keep %d", subject, keep)
}

// purgeOldest removes up to two messages from the front of the stream.
func (r *trial) purgeOldest() string {
	live := r.model.sequences()
	if len(live) < 3 {
		return "nothing to purge"
	}
	before := live[2] - r.rng.Uint64N(2)
	r.model.remove(func(msg modelMessage) bool { return msg.seq < before })
	_, err := r.node.store.PurgeEx("", before, 0)
	must(r.t, err)
	return fmt.Sprint("purge before ", before)
}

// delete prefers recent messages, so that the early blocks stay.
func (r *trial) delete() string {
	live := r.model.sequences()
	if len(live) == 0 {
		return "nothing to delete"
	}
	seq := live[max(r.rng.IntN(len(live)), r.rng.IntN(len(live)), r.rng.IntN(len(live)))]
	r.model.remove(func(msg modelMessage) bool { return msg.seq == seq })
	verb, remove := "delete", r.node.store.RemoveMsg
	if r.rng.IntN(4) == 0 {
		verb, remove = "erase", r.node.store.EraseMsg
	}
	_, err := remove(seq)
	must(r.t, err)
	return fmt.Sprint(verb, " ", seq)
}

func (r *trial) expire() string {
	r.model.expire()
	r.node.expire()
	return "expire"
}

func (r *trial) changeLimits() string {
	r.model.setLimits(limits{msgs: []int{0, 0, 0, 15}[r.rng.IntN(4)], perSubject: r.rng.IntN(5)})
	r.model.limits.applyTo(&r.settings.stream)
	if r.settings.daemon {
		must(r.t, r.node.keeper.Checkpoint(r.node.replica)) // as package edits does before an update
	}
	r.node.configure("UPDATE", r.settings.stream)
	return fmt.Sprintf("limits %+v", r.model.limits)
}

func (r *trial) sync() string {
	r.node.sync()
	return "sync"
}

func (r *trial) cleanUp() string {
	if r.settings.daemon { // a clean-up takes two ticks
		ctx, keeper := r.t.Context(), r.node.keeper
		must(r.t, errors.Join(keeper.Clean(ctx, r.node.replica), keeper.Clean(ctx, r.node.replica)))
	}
	return "clean up"
}

// restart stops the server cleanly, so that it starts from its index.
func (r *trial) restart() string {
	r.node.stop()
	r.node = startNode(r.t, r.disk.dir(), r.settings)
	r.model.expire()
	return "restart"
}

// crash starts a server on a copy of the disk. The trial goes on with that server if its stream is right. Otherwise
// it goes on with the server that has not crashed, so that one wrong restart does not spoil the later steps.
func (r *trial) crash() string {
	r.crashes++
	crashed := r.disk.crash(r.t, r.rng.Uint64())
	next := startNode(r.t, crashed.dir(), r.settings)
	r.model.expire()
	resurrected, lost := r.model.differences(sequences(next.store))
	if len(resurrected)+len(lost) > 0 || next.store.State().LastSeq != r.model.lastSeq {
		r.wrong = append(r.wrong, wrongRestart{step: len(r.history), resurrected: resurrected, lost: lost})
		next.stop()
		r.node.expire()
		return "crash (wrong)"
	}
	r.node.stop()
	r.node, r.disk = next, crashed
	return "crash"
}
