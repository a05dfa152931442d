package bench

import (
	"context"
	"fmt"
	"syscall"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file measures the row "compare" of 'chaos bench --at-size'. membershipd does two things in the background: it
// scrubs its store, which verifies the checksums of its own files, and it compares each replica's content with the
// other nodes' replicas. A node's health.Status shows the progress of both.

// compare measures the CPU time and memory that membershipd needs to compare a stream's replicas. After a restart,
// the nodes first scrub their stores and then compare their contents, so the usage at the end of the scrub is the
// baseline. The stream is sized so that its three replicas use as much disk as the other rows' stream.
func (t *sizeRun) compare(ctx context.Context) error {
	if !t.wants("compare") {
		return nil
	}
	resized := *t
	resized.scale = t.scale * float64(t.Replicas) / 3
	resized.Replicas = 3
	spec := t.spec(t.Membershipd)
	spec.Sync = fillSyncInterval
	spec.Flags = append(spec.Flags, "--scrub-rate", "1G")
	return t.withCluster(ctx, spec, func(s *session) error {
		if _, err := resized.fill(ctx, s); err != nil {
			return err
		}
		nodes := s.cluster.Nodes()
		if err := restartAll(ctx, nodes); err != nil {
			return err
		}
		scrubbed, err := usageWhen(ctx, nodes, func(s health.Status) bool { return s.Store.Scrub.UnverifiedBytes == 0 })
		if err != nil {
			return fmt.Errorf("wait for the scrub: %w", err)
		}
		t.Note("the stores are scrubbed, waiting until the replicas are compared")
		compared, err := usageWhen(ctx, nodes, func(s health.Status) bool {
			// Done when the node has read the whole stream, and no replica is left to compare or differs.
			r := s.Replicas
			return r.ReadBytes >= int64(resized.messages())*largeMessageBytes && r.Uncompared == 0 && r.Differ.Count == 0
		})
		if err != nil {
			return fmt.Errorf("wait for the comparison: %w", err)
		}
		const against = "a node's start and scrub, without the comparison that follows"
		t.record(Figure{Name: "compare-cpu", Size: resized.storeSize(), Unit: "s", Baseline: scrubbed.cpu.Seconds(),
			Against: against}, cluster.Membershipd, compared.cpu.Seconds())
		t.record(Figure{Name: "compare-memory", Size: resized.storeSize(), Unit: "MB", Baseline: scrubbed.peakMB,
			Against: against}, cluster.Membershipd, compared.peakMB)
		return nil
	})
}

func restartAll(ctx context.Context, nodes []cluster.Node) error {
	for _, n := range nodes {
		if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
			return err
		}
	}
	return await.Each(len(nodes), func(i int) error {
		_, err := startAfterExit(ctx, nodes[i])
		return err
	})
}

// usageWhen waits for each node in turn until its status satisfies done, and then reads the node's usage. It
// returns the highest CPU time and the highest peak memory of any node.
func usageWhen(ctx context.Context, nodes []cluster.Node, done func(health.Status) bool) (most usage, _ error) {
	for _, n := range nodes {
		err := pace.Until(ctx, longTimeout, scrubPoll, func(ctx context.Context) error {
			var s health.Status
			if err := observe.GetJSON(ctx, n.Endpoints().Status, &s); err != nil || done(s) {
				return err
			}
			return fmt.Errorf("%s has not finished: scrub %+v, replicas %+v", n.ID(), s.Store.Scrub, s.Replicas)
		})
		if err != nil {
			return most, err
		}
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return most, err
		}
		most.cpu = max(most.cpu, used.cpu)
		most.peakMB = max(most.peakMB, used.peakMB)
	}
	return most, nil
}
