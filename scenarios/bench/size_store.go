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
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	largeStream   = "LARGE"
	largeMessage  = 64_000 // bytes
	fillSync      = "2m"   // nats-server's default; a sync of each message would make filling the longest part
	largeSubjects = 1000
	progressEvery = 10 * time.Second
	patience      = 15 * time.Minute // for a node to be ready, for a record to appear
)

func (t *trial) messages() int     { return t.scaled(usualBytes / largeMessage) }
func (t *trial) storeSize() string { return humanize.Bytes(uint64(t.scaled(usualBytes))) }

// store measures the rows that need a large stream. The programs take turns, which halves the disk.
func (t *trial) store(ctx context.Context) error {
	if !t.wantsStore() {
		return nil
	}
	for _, b := range []cluster.Build{t.NATSServer, t.Membershipd} {
		spec := t.spec(b)
		spec.Sync = fillSync
		err := t.withCluster(ctx, spec, func(s *session) error {
			holder, err := t.fill(ctx, s)
			if err == nil && t.wants("start") {
				err = t.start(ctx, s, holder)
			}
			if err == nil && t.wants("backup", "verify") {
				err = t.backup(ctx, s)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", b, err)
		}
	}
	return t.verify(ctx)
}

// fill writes the large stream, always with the same messages. It returns the node that leads it.
func (t *trial) fill(ctx context.Context, s *session) (cluster.Node, error) {
	// At a start nats-server reads the messages of the duplicate window. By default that would be all.
	err := s.create(ctx, jetstream.StreamConfig{Name: largeStream, Subjects: []string{"large.*"}, Replicas: t.Replicas,
		Duplicates: 100 * time.Millisecond})
	if err != nil {
		return nil, err
	}
	leader, _, err := s.large(ctx)
	if err != nil {
		return nil, err
	}
	random, progress := rand.NewChaCha8([32]byte{}), rate.Sometimes{Interval: progressEvery}
	bodies := make([]byte, unacked*largeMessage)
	for sent := 0; sent < t.messages(); sent += unacked {
		progress.Do(func() { t.Note("filling %s with %s: %d %%", s.kind(), t.storeSize(), 100*sent/t.messages()) })
		limited, cancel := context.WithTimeout(ctx, startTimeout)
		err := publishAll(limited, s.streams[leader], min(unacked, t.messages()-sent), func(i int) (string, []byte) {
			body := bodies[i*largeMessage:][:largeMessage]
			_, _ = random.Read(body[:largeMessage/2]) // it never fails
			return fmt.Sprintf("large.%d", (sent+i)%largeSubjects), body
		})
		cancel()
		if err != nil {
			return nil, fmt.Errorf("fill the store: %w", err)
		}
	}
	return s.cluster.Nodes()[leader], testbed.Converge(ctx, s.cluster)
}

// large returns the index of the node that leads the large stream, and the number of its messages.
func (s *session) large(ctx context.Context) (leader, messages int, err error) {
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

// leaderOf returns the index of a node.
func (s *session) leaderOf(group *jetstream.ClusterInfo) (int, error) {
	for i, n := range s.cluster.Nodes() {
		if group != nil && group.Leader == string(n.ID()) && s.conns[i].IsConnected() {
			return i, nil
		}
	}
	return 0, errors.New("the stream or consumer has no leader")
}

// start measures the median time from a start until /healthz answers 200, after a clean stop.
func (t *trial) start(ctx context.Context, s *session, n cluster.Node) error {
	var seconds, megabytes []float64
	for round := range t.Rounds {
		if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
			return err
		}
		took, err := startAgain(ctx, n)
		if err != nil {
			return err
		}
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return err
		}
		t.Note("start %d of %d: %.2f s", round+1, t.Rounds, took.Seconds())
		seconds, megabytes = append(seconds, took.Seconds()), append(megabytes, used.readMB)
		if err := t.whole(ctx, s); err != nil {
			return err
		}
	}
	t.record(Figure{Name: "start", Size: t.storeSize(), Unit: "s", Aim: 2}, s.kind(), stats.SpreadOf(seconds).Median)
	t.record(Figure{Name: "start-reads", Size: t.storeSize(), Unit: "MB"}, s.kind(), stats.SpreadOf(megabytes).Median)
	return nil
}

// whole fails unless all replicas of the large stream have as many messages as were written.
func (t *trial) whole(ctx context.Context, s *session) error {
	if err := testbed.Converge(ctx, s.cluster); err != nil {
		return err
	}
	_, messages, err := s.large(ctx)
	if err == nil && messages != t.messages() {
		err = fmt.Errorf("the large stream has %d of %d messages", messages, t.messages())
	}
	return err
}

// startAgain waits for the exit of a node, starts it, and returns how long it took to be healthy.
func startAgain(ctx context.Context, n cluster.Node) (took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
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
		code, answer, _ = observe.Get(ctx, n.Endpoints().Ready) // it does not listen at first
		state, err := n.State(ctx)
		return code == http.StatusOK || err == nil && !state.Running
	})
	if code != http.StatusOK {
		return 0, fmt.Errorf("%s has exited or is not healthy %v after its start: %s", n.ID(),
			time.Since(began).Round(time.Second), answer)
	}
	return time.Since(began), nil
}
