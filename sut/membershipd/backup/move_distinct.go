package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// This file refuses a move whose source and target are the same account of the same cluster, for example because two
// URLs lead to nodes of one cluster. Such a move would take each of the source's streams for a stream at the target.
// It would advise the user to delete the only copy, and an undo would lift the fences of some other move.
//
// Names cannot identify the two ends: distinct clusters often have the same cluster and server names, and two accounts
// of one server are a valid source and target. So the check creates a probe, an empty stream with a unique name, at
// the target, and asks whether the source lists it.
//
// The probe counts against the target's limits, which an interrupted move may have reached. It is therefore created
// only if the selected streams leave a doubt. If the target rejects it, the streams' creation times decide.

// checkEndsAdvice is appended to the errors of checkDistinct.
const checkEndsAdvice = "check the address and the login of both ends (--server, --nats-server, --nats-context and " +
	"their environment variables)"

var errSameAccount = errors.New("the source and the target are the same account of the same cluster or supercluster")

// checkDistinct fails if the source and the target are the same account of the same cluster. transfers is the result
// of listTransfers.
func (r *moveRun) checkDistinct(ctx context.Context, transfers []*transfer) error {
	// A single account shows every stream at both ends, with the same stamp. A move between two accounts never does,
	// because the stream is either missing at the target or in a different stage there.
	sameStamp := func(t *transfer) bool { return t.atTarget != nil && t.atTarget.stamp == t.atSource.stamp }
	if len(transfers) > 0 && !slices.ContainsFunc(transfers, sameStamp) {
		return nil
	}
	// Let the probe finish after an interrupt. A canceled create request could take effect after the cleanup.
	result, cleanupErr := r.probeAccount(context.WithoutCancel(ctx))
	if result.shared {
		return errors.Join(fmt.Errorf("%w: %s", errSameAccount, checkEndsAdvice), cleanupErr)
	}
	if err := errors.Join(cleanupErr, ctx.Err()); err != nil || result.inconclusive == nil {
		return err
	}
	name, err := r.findSameCreationTime(ctx, transfers)
	if err != nil || name == "" {
		return err
	}
	// This is not proof: a stream that was restored from a snapshot or a disk image can keep its creation time.
	return fmt.Errorf("it appears that %w: stream %s has the same creation time at both ends, and a test with a "+
		"temporary stream failed (%s): %s; if the ends do differ, fix the cause of that failure",
		errSameAccount, name, reason(result.inconclusive), checkEndsAdvice)
}

// An accountProbeResult says whether the source sees a stream that is created at the target.
type accountProbeResult struct {
	shared       bool  // the source has listed the probe
	inconclusive error // why the probe shows nothing; nil if shared is reliable
}

// probeAccount creates a probe at the target, looks for it at the source, and deletes it. It returns an error only if
// the probe may have been left behind.
func (r *moveRun) probeAccount(ctx context.Context) (accountProbeResult, error) {
	name := moveProbePrefix + r.id + "_ACCOUNT" // with this prefix, removeProbes cleans up after a killed run
	// Do not create a probe that this login could not delete.
	if err := callWithin(ctx, attemptTimeout, r.To, "STREAM.DELETE."+name, nil, nil); err != nil && !notFound(err) {
		return accountProbeResult{inconclusive: err}, nil
	}
	shared, err := r.sourceSeesProbe(ctx, name)
	result := accountProbeResult{shared: shared, inconclusive: err}
	// Delete the probe even after an error, because a create request that timed out may have succeeded.
	if err := deleteProbe(ctx, r.To, name); err != nil {
		return result, fmt.Errorf("delete the temporary stream %s at the target: %w", name, err)
	}
	return result, nil
}

// sourceSeesProbe creates the named probe at the target, and reports whether the source lists it.
func (r *moveRun) sourceSeesProbe(ctx context.Context, name string) (bool, error) {
	// Some accounts require max_bytes, and 1 reserves the least storage.
	config, err := json.Marshal(fields{"name": name, "subjects": []string{name}, "max_bytes": 1})
	if err != nil {
		return false, err
	}
	if err := r.createExactly(ctx, "STREAM.CREATE."+name, config, config); err != nil {
		return false, err
	}
	// The probe's absence at the source means something only if the target lists it both before and after. The meta
	// leader, which lists the streams, can lag behind the node that confirmed the creation. And another move into the
	// same target deletes all probes that it finds.
	checkListedAtTarget := func() error {
		names, err := StreamNames(ctx, r.To)
		if err == nil && !slices.Contains(names, name) {
			return fmt.Errorf("the target does not list stream %s", name)
		}
		return err
	}
	if err := retryFor(ctx, attemptTimeout, checkListedAtTarget); err != nil {
		return false, err
	}
	names, err := StreamNames(ctx, r.From)
	if err != nil {
		return false, err
	}
	if slices.Contains(names, name) {
		return true, nil
	}
	return false, checkListedAtTarget()
}

// findSameCreationTime returns the name of a stream that has the same creation time at the source and the target,
// or "". It ignores the unselected streams unless no stream is selected, so that they cannot block a valid move.
func (r *moveRun) findSameCreationTime(ctx context.Context, transfers []*transfer) (string, error) {
	for _, t := range transfers {
		if t.atTarget != nil && t.atTarget.Created.Equal(t.atSource.Created) {
			return t.name(), nil
		}
	}
	if len(transfers) > 0 {
		return "", nil
	}
	for _, name := range r.unselected {
		atTarget, err := getStreamWithRetry(ctx, r.To, name)
		if notFound(err) || denied(err) {
			continue
		}
		if err != nil {
			return "", fmt.Errorf("stream %s: at the target: %w", name, err)
		}
		atSource, err := getStreamWithRetry(ctx, r.From, name)
		if err != nil {
			return "", fmt.Errorf("stream %s: at the source: %w", name, err)
		}
		if atTarget.Created.Equal(atSource.Created) {
			return name, nil
		}
	}
	return "", nil
}
