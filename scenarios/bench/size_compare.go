package bench

import (
	"context"
	"fmt"
	"syscall"

	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// compare restarts a cluster, which then scrubs its stores and compares all contents. The three replicas
// together take as much disk as the stream of the other rows.
func (t *trial) compare(ctx context.Context) error {
	if !t.wants("compare") {
		return nil
	}
	part := *t
	part.scale, part.Replicas = t.scale*float64(t.Replicas)/3, 3
	spec := t.spec(t.Membershipd)
	spec.Sync, spec.Flags = fillSync, append(spec.Flags, "--scrub-rate", "1G")
	return t.withCluster(ctx, spec, func(s *session) error {
		if _, err := part.fill(ctx, s); err != nil {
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
			r := s.Replicas
			return r.ReadBytes >= int64(part.messages())*largeMessage && r.Uncompared == 0 && r.Differ.Count == 0
		})
		if err != nil {
			return fmt.Errorf("wait for the comparison: %w", err)
		}
		const against = "a node's start and scrub, without the comparison that follows"
		t.record(Figure{Name: "compare-cpu", Size: part.storeSize(), Unit: "s", Baseline: scrubbed.processor.Seconds(),
			Against: against}, cluster.Membershipd, compared.processor.Seconds())
		t.record(Figure{Name: "compare-memory", Size: part.storeSize(), Unit: "MB", Baseline: scrubbed.peakMB,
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
		_, err := startAgain(ctx, nodes[i])
		return err
	})
}

// usageWhen waits for all nodes, and returns the most that one of them has used until it was done.
func usageWhen(ctx context.Context, nodes []cluster.Node, done func(health.Status) bool) (most usage, _ error) {
	for _, n := range nodes {
		err := pace.Until(ctx, patience, scrubPoll, func(ctx context.Context) error {
			var s health.Status
			if err := observe.GetJSON(ctx, n.Endpoints().Status, &s); err != nil || done(s) {
				return err
			}
			return fmt.Errorf("%s is at %+v and %+v", n.ID(), s.Store.Scrub, s.Replicas)
		})
		if err != nil {
			return most, err
		}
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return most, err
		}
		most.processor, most.peakMB = max(most.processor, used.processor), max(most.peakMB, used.peakMB)
	}
	return most, nil
}
