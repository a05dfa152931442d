package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file kills a dry run of "membershipd recover", so that the real recovery has to cope with what is left behind.
//
// A dry run copies the store into a staging directory, works on the copy, and deletes the directory before it exits.
// No fixed delay hits that period on every machine, so the kill waits for the first staged file. Staged files that
// remain afterwards prove that the dry run was killed and did not finish.

const (
	// dryRunRevision is the revision of the scenario "recovery" that added the claim [dryRunWasKilled], and the
	// restart in [recoverNextToOthers].
	dryRunRevision = 1

	dryRunAttempts = 3 // on a busy machine, a dry run can finish before the kill arrives
	stagingPoll    = 10 * time.Millisecond

	dryRunMeasurement = "dry run of recover"
)

// recoverableNode is a node that can run commands and list its files.
type recoverableNode interface {
	cluster.Commanded
	cluster.Editable
}

// dryRunResult describes how a dry run ended.
type dryRunResult struct {
	output string
	exit   int // 0 if it was killed
	killed bool
}

// killDryRun kills a dry run on a stopped node, and measures whether it succeeded in that.
func killDryRun(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
	node, ok := r.Node(id).(recoverableNode)
	if !ok {
		return fmt.Errorf("the backend cannot run commands on %s or list its files", id)
	}
	var result dryRunResult
	for range dryRunAttempts {
		var err error
		if result, err = runUntilStaged(ctx, node); err != nil {
			return fmt.Errorf("kill a dry run on %s: %w", id, err)
		}
		if result.killed || result.exit != 0 {
			break
		}
	}
	r.Measure(dryRunMeasurement, result.output, map[string]any{"killed": result.killed, "exit": result.exit}, id)
	return nil
}

// runUntilStaged starts a dry run, and kills it as soon as it has staged a file.
func runUntilStaged(ctx context.Context, node recoverableNode) (dryRunResult, error) {
	running, kill := context.WithTimeout(ctx, commandLimit)
	watcherDone := make(chan struct{})
	go func() {
		defer close(watcherDone)
		defer kill()
		await.Until(running, stagingPoll, func() bool {
			// A listing can fail while the dry run renames or deletes files. The next poll retries it.
			staged, _ := hasStagedFiles(ctx, node)
			return staged
		})
	}()
	output, exit, err := node.Command(running, "recover")
	kill()
	<-watcherDone
	if !errors.Is(err, context.Canceled) {
		return dryRunResult{output: output, exit: exit}, err
	}
	// Command also returns context.Canceled if the dry run finished just before the kill arrived.
	killed, err := hasStagedFiles(ctx, node)
	return dryRunResult{output: output, killed: killed}, err
}

func hasStagedFiles(ctx context.Context, node cluster.Editable) (bool, error) {
	files, err := node.Files(ctx)
	return slices.ContainsFunc(files, func(f cluster.FileInfo) bool {
		return strings.Contains(f.Path, wording.RecoverStagingSuffix+"/")
	}), err
}

// dryRunWasKilled is inconclusive if every dry run finished before its kill, and fails if a dry run failed by itself.
func dryRunWasKilled() reports.Claim {
	return engine.Claim("dry-run-killed", "A dry run of 'membershipd recover' was killed, and left its copy of the "+
		"store behind.", check.Measured{Names: []string{dryRunMeasurement}, Min: 1,
		Needs: []check.Bound{check.Exactly("killed", 1)}, Bounds: []check.Bound{check.Exactly("exit", 0)}})
}
