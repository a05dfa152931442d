package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/time/rate"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file is part of 'chaos bench --at-size', which compares membershipd with plain nats-server on large amounts of
// data, and prints one row for each figure. It fills the large stream that several rows use, and measures the row
// "start": how long a node with that stream takes to restart.

const (
	largeStream       = "LARGE"
	largeMessageBytes = 64_000
	fillSyncInterval  = "2m" // nats-server's default sync_interval; syncing each message would make filling too slow
	largeSubjects     = 1000
	progressEvery     = 10 * time.Second
	longTimeout       = 15 * time.Minute // for waits that grow with the scale, such as a node's start
)

func (t *sizeRun) messages() int     { return t.scaled(baseBytes / largeMessageBytes) }
func (t *sizeRun) storeSize() string { return humanize.Bytes(uint64(t.scaled(baseBytes))) }

// store measures the rows that need a large stream: start, backup and verify. The two servers run one after the
// other, which halves the disk space needed.
func (t *sizeRun) store(ctx context.Context) error {
	if !t.wantsStore() {
		return nil
	}
	for _, b := range []cluster.Build{t.NATSServer, t.Membershipd} {
		spec := t.spec(b)
		spec.Sync = fillSyncInterval
		err := t.withCluster(ctx, spec, func(s *session) error {
			holder, err := t.fill(ctx, s)
			if err != nil {
				return err
			}
			if t.wants("start") {
				if err := t.start(ctx, s, holder); err != nil {
					return err
				}
			}
			if t.wants("backup", "verify") {
				return t.backup(ctx, s)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", b, err)
		}
	}
	return t.verify(ctx)
}

// fill creates the large stream, fills it with reproducible messages, and returns the stream leader. The first
// half of each message is random and the second half is zeros.
func (t *sizeRun) fill(ctx context.Context, s *session) (cluster.Node, error) {
	// On startup, nats-server reads the messages in the duplicate window. With the default window, that would be the
	// whole stream.
	err := s.create(ctx, jetstream.StreamConfig{Name: largeStream, Subjects: []string{"large.*"}, Replicas: t.Replicas,
		Duplicates: 100 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	leader, _, err := s.largeStreamState(ctx)
	if err != nil {
		return nil, err
	}
	random := rand.NewChaCha8([32]byte{})
	progress := rate.Sometimes{Interval: progressEvery}
	// Publish in batches of unacked messages, the number that a client may have in flight.
	bodies := make([]byte, unacked*largeMessageBytes)
	for sent := 0; sent < t.messages(); sent += unacked {
		progress.Do(func() { t.Note("filling %s with %s: %d %%", s.kind(), t.storeSize(), 100*sent/t.messages()) })
		limited, cancel := context.WithTimeout(ctx, startTimeout)
		// s.streams has a JetStream client for each node.
		err := publishAll(limited, s.streams[leader], min(unacked, t.messages()-sent), func(i int) (string, []byte) {
			body := bodies[i*largeMessageBytes:][:largeMessageBytes]
			_, _ = random.Read(body[:largeMessageBytes/2]) // it never fails
			return fmt.Sprintf("large.%d", (sent+i)%largeSubjects), body
		})
		cancel()
		if err != nil {
			return nil, fmt.Errorf("fill the store: %w", err)
		}
	}
	return s.cluster.Nodes()[leader], testbed.Converge(ctx, s.cluster)
}

// largeStreamState returns the node index of the large stream's leader, and the stream's message count.
func (s *session) largeStreamState(ctx context.Context) (leader, messages int, err error) {
	err = pace.Until(ctx, settleIn, settleEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // a request may be lost
		defer cancel()
		stream, err := s.streams[0].Stream(ctx, largeStream)
		if err != nil {
			return err
		}
		info := stream.CachedInfo()
		messages = int(info.State.Msgs)
		leader, err = s.leaderOf(info.Cluster)
		return err
	})
	return leader, messages, err
}

// leaderOf returns the node index of a stream or consumer leader. It fails if the session is not connected to that
// node.
func (s *session) leaderOf(group *jetstream.ClusterInfo) (int, error) {
	for i, n := range s.cluster.Nodes() {
		if group != nil && group.Leader == string(n.ID()) && s.conns[i].IsConnected() {
			return i, nil
		}
	}
	return 0, errors.New("the stream or consumer has no leader")
}

// start restarts n cleanly in each round. It records the median time until /healthz returns 200, and the median
// amount of data that the node has read by then.
func (t *sizeRun) start(ctx context.Context, s *session, n cluster.Node) error {
	var seconds, megabytes []float64
	for round := range t.Rounds {
		if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
			return err
		}
		took, err := startAfterExit(ctx, n)
		if err != nil {
			return err
		}
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return err
		}
		t.Note("start %d of %d: %.2f s", round+1, t.Rounds, took.Seconds())
		seconds, megabytes = append(seconds, took.Seconds()), append(megabytes, used.readMB)
		if err := t.checkMessageCount(ctx, s); err != nil {
			return err
		}
	}
	// Aim is the highest acceptable ratio between the two servers.
	t.record(Figure{Name: "start", Size: t.storeSize(), Unit: "s", Aim: 2}, s.kind(), stats.SpreadOf(seconds).Median)
	t.record(Figure{Name: "start-reads", Size: t.storeSize(), Unit: "MB"}, s.kind(), stats.SpreadOf(megabytes).Median)
	return nil
}

// checkMessageCount waits for the replicas to converge, and returns an error unless the large stream has all the
// messages that fill wrote.
func (t *sizeRun) checkMessageCount(ctx context.Context, s *session) error {
	if err := testbed.Converge(ctx, s.cluster); err != nil {
		return err
	}
	_, messages, err := s.largeStreamState(ctx)
	if err == nil && messages != t.messages() {
		err = fmt.Errorf("the large stream has %d of %d messages", messages, t.messages())
	}
	return err
}

// startAfterExit waits for n to exit, starts it, and returns how long it took to become healthy.
func startAfterExit(ctx context.Context, n cluster.Node) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, longTimeout)
	defer cancel()
	if err := n.WaitExit(ctx); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := n.Start(ctx); err != nil {
		return 0, err
	}
	var code int
	var answer []byte
	await.Until(ctx, settleEvery, func() bool {
		code, answer, _ = observe.Get(ctx, n.Endpoints().Ready) // fails until the node listens
		state, err := n.State(ctx)
		exited := err == nil && !state.Running
		return code == http.StatusOK || exited
	})
	if code != http.StatusOK {
		return 0, fmt.Errorf("%s has exited or is not healthy %v after its start: %s", n.ID(),
			time.Since(began).Round(time.Second), answer)
	}
	return time.Since(began), nil
}
