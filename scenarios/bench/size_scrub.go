package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file measures the row "scrub" of 'chaos bench --at-size'. The scrub is membershipd's background check of its
// store: it reads all message blocks at a limited rate, pauses, and starts again. nats-server has none, so the
// baseline is the computed duration of one pass.

const (
	scrubRate  = 64_000_000 // bytes per second
	scrubPause = time.Second
	scrubPoll  = 200 * time.Millisecond
)

// scrub flips a bit in a running node's store, and measures the time until the background scrub has found the
// damage and the replica is repaired. A repair needs three replicas, so the stream has a tenth of the usual size.
func (t *sizeRun) scrub(ctx context.Context) error {
	if !t.wants("scrub") {
		return nil
	}
	// tenth only fills and counts the smaller stream. The result is recorded in t, under the original scale.
	tenth := *t
	tenth.scale = t.scale / 10
	tenth.Replicas = 3
	spec := t.spec(t.Membershipd)
	spec.Sync = fillSyncInterval // syncing each message would make filling too slow
	spec.Flags = append(spec.Flags, "--scrub-rate", strconv.Itoa(scrubRate), "--scrub-interval", scrubPause.String())
	return t.withCluster(ctx, spec, func(s *session) error {
		n, err := tenth.fill(ctx, s)
		if err != nil {
			return err
		}
		if err := flipBit(ctx, n.(cluster.Editable)); err != nil {
			return fmt.Errorf("damage the store: %w", err)
		}
		t.Note("flipped a bit on %s, waiting for the repair", n.ID())
		began := time.Now()
		err = pace.Until(ctx, longTimeout, scrubPoll, func(ctx context.Context) error { return checkRepaired(ctx, n) })
		if err != nil {
			return err
		}
		if err := tenth.checkMessageCount(ctx, s); err != nil {
			return err
		}
		t.record(Figure{Name: "scrub", Size: tenth.storeSize(), Unit: "s",
			Baseline: float64(tenth.scaled(baseBytes))/scrubRate + scrubPause.Seconds(),
			Against:  "one pass at " + humanize.Bytes(scrubRate) + "/s: nats-server has no scrub",
		}, cluster.Membershipd, time.Since(began).Seconds())
		return nil
	})
}

// flipBit damages the first message of the large stream.
func flipBit(ctx context.Context, n cluster.Editable) error {
	files, err := n.Files(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(files, func(f cluster.FileInfo) bool {
		return strings.HasSuffix(f.Path, "/"+largeStream+"/msgs/1.blk")
	})
	if i < 0 {
		return errors.New("the large stream has no first block")
	}
	// The second half of each message is zeros (see fill), so writing a 1 there flips exactly one bit.
	_, err = n.Edit(ctx, cluster.Edit{Path: files[i].Path, Kind: cluster.EditWrite, Offset: largeMessageBytes * 3 / 4,
		Data: []byte{1}, Running: true})
	return err
}

// checkRepaired returns an error unless n reports a repair and no remaining damage.
func checkRepaired(ctx context.Context, n cluster.Node) error {
	var status health.Status
	if err := observe.FetchJSON(ctx, n.Endpoints().Status, &status); err != nil {
		return err
	}
	if len(status.Store.Repaired) == 0 || len(status.Store.Damaged) > 0 {
		return fmt.Errorf("%s has not repaired the damage; it reports as damaged: %q", n.ID(), status.Store.Damaged)
	}
	return nil
}
