package compare

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file verifies a stream before it is scaled down to one replica. nats-server keeps the stream leader's replica
// and deletes the others, so damage that nobody has noticed yet could never be repaired afterwards.
//
// The meta leader therefore holds such an update back, and sends verbVerify to the stream's replicas. Each replica
// reads its blocks from disk, and the stream leader also compares itself with its peers. The update proceeds once the
// stream leader has passed. Without a stream leader any replica may be the one that stays, so all replicas that are up
// must pass. Otherwise the update is refused with the error 10008, and the client can retry it.
//
// A leader that is fenced because it differs from its peers does not cause a refusal. Another replica takes the lead,
// and the server completes no scale-down to a fenced replica (migration.go).

const (
	// scaleDownTimeout lets a refusal arrive within the five seconds that most clients wait.
	scaleDownTimeout = 3 * time.Second
	// verifyTimeout is a replica's share of scaleDownTimeout.
	verifyTimeout = scaleDownTimeout - 250*time.Millisecond

	// A large stream cannot be read within one request. So the reading continues in the background, and if it has taken
	// longer than slowVerification, its success counts for the retries of the next verificationValidFor.
	slowVerification     = time.Second
	verificationValidFor = 10 * time.Minute
)

// A verification is one pass over the blocks of a local stream replica.
type verification struct {
	done chan struct{} // closed once the other fields are set

	err        error
	validUntil time.Time
}

// GuardScaleDowns makes the meta leader verify each stream before it is scaled down to one replica. It does nothing on
// a nil Comparer. It delays requests, so it must be called after fence.Enforce.
func (c *Comparer) GuardScaleDowns(ctx context.Context) error {
	if c == nil {
		return nil
	}
	assigner := seam.AssignerOf(c.Server)
	if assigner == nil {
		return nil // the server is shutting down
	}
	return seam.Intercept(c.Server, server.JSApiStreamUpdate, func(call *seam.Call) {
		var next server.StreamConfig
		var current seam.Assignment
		if c.Server.JetStreamIsLeader() && json.Unmarshal(call.Body, &next) == nil && next.Replicas == 1 {
			assigner.WithAssignment(call.Account.Name, call.Stream(), func(a seam.Assignment) { current = a })
		}
		if current.Config == nil || current.Config.Replicas <= 1 || len(current.Peers) <= 1 {
			call.Proceed()
			return
		}
		go func() {
			err := c.verifyReplicas(ctx, current.Asset)
			if err == nil {
				call.Proceed()
				return
			}
			c.Log.Warn("a scale-down is refused", "what", current.Name(), "error", err)
			apiErr := *server.NewJSClusterNotAvailError()
			apiErr.Description = fmt.Sprintf("cannot scale down to one replica safely: %v; nothing has changed, try again",
				err)
			call.Refuse(&apiErr)
		}()
	})
}

// verifyReplicas returns nil if the replica that a scale-down would keep has passed its verification.
func (c *Comparer) verifyReplicas(ctx context.Context, stream seam.Asset) error {
	if !c.running.Load() {
		return errors.New("the meta leader is still starting")
	}
	ctx, cancel := context.WithTimeout(ctx, scaleDownTimeout)
	defer cancel()
	type result struct {
		node  string
		leads bool
		err   error
	}
	results := make(chan result, len(stream.Peers))
	for _, id := range stream.Peers {
		go func() {
			resp, err := c.ask(ctx, id, request{Verb: verbVerify, Group: stream.Group})
			r := result{node: c.js.NodeName(id), leads: resp.Leads}
			switch {
			case resp.Unverified != "":
				r.err = fmt.Errorf("%s: %s", r.node, resp.Unverified)
			case resp.Error != "", errors.Is(err, errNotCurrent), errors.Is(err, nats.ErrNoResponders):
				// The node has no running replica, is down, or runs a release that does not know verbVerify.
			case err != nil && (id == c.self || c.PeersUp()[r.node]):
				r.err = fmt.Errorf("%s does not respond", r.node)
			}
			results <- r
		}()
	}
	var failures []string
	for range stream.Peers {
		r := <-results
		if r.leads {
			return r.err
		}
		if r.err != nil {
			failures = append(failures, r.err.Error())
		}
	}
	if len(failures) == 0 {
		return nil
	}
	slices.Sort(failures)
	return errors.New(strings.Join(failures, "; "))
}

// handleVerify responds to verbVerify within verifyTimeout.
func (c *Comparer) handleVerify(ctx context.Context, r *replica) (resp response) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	var err error
	v := c.startVerification(r)
	select {
	case <-v.done:
		err = v.err
	case <-ctx.Done():
		err = errors.New("the replica's files are still being verified")
	}
	if err == nil && r.Node.Leader() {
		// A round does not end with ctx while it waits for one of the server's locks.
		compared := make(chan error, 1)
		go func() { compared <- c.compareBeforeScaleDown(ctx, r) }()
		select {
		case err = <-compared:
		case <-ctx.Done():
			err = errNotCompared
		}
	}
	if err != nil {
		resp.Unverified = err.Error()
	}
	// A fenced leader is about to step down, so the other replicas decide.
	fenced := false
	c.withLock(func() { fenced = r.finding != nil && r.finding.fenced })
	resp.Leads = r.Node.Leader() && !fenced
	return resp
}

// startVerification returns the replica's verification that is running or still valid, or starts a new one.
func (c *Comparer) startVerification(r *replica) *verification {
	c.mu.Lock()
	defer c.mu.Unlock()
	if v := r.verification; v != nil {
		select {
		case <-v.done:
			if time.Now().Before(v.validUntil) {
				return v
			}
		default:
			return v
		}
	}
	v := &verification{done: make(chan struct{})}
	r.verification = v
	go func() {
		defer close(v.done)
		began := time.Now()
		v.err = c.VerifyStream(r.asset.Account, r.asset.Stream)
		if v.err == nil && time.Since(began) > slowVerification {
			v.validUntil = time.Now().Add(verificationValidFor)
		}
	}()
	return v
}

var errNotCompared = errors.New("the replica has not been compared with the others yet")

// compareBeforeScaleDown returns nil once a round has not outvoted the local replica, or a check has fenced it.
func (c *Comparer) compareBeforeScaleDown(ctx context.Context, r *replica) error {
	for {
		var differs, fenced bool
		c.withLock(func() {
			differs = r.finding != nil
			fenced = differs && r.finding.fenced
		})
		if fenced {
			c.updateFences() // the check may not have done so yet
			return nil
		}
		if differs { // no replica is better, so this one keeps the lead, but it may need messages from the others
			return errors.New("the replica differs from the others, and has not been resynced yet")
		}
		const compareAll = false
		rd, err := c.runRound(ctx, r, nil, compareAll)
		if ctx.Err() != nil { // the round may have left out a peer because of that
			return errNotCompared
		}
		if errors.Is(err, errNoPeerResponds) || errors.Is(err, errMigrating) { // no comparison is possible
			return nil
		}
		if err == nil {
			outvoted := rd.outvotedSeqs(rd.self)
			if len(outvoted) == 0 {
				return nil
			}
			c.handleSuspect(r, outvoted)
		}
		if !await.Sleep(ctx, migrationRetryDelay) {
			return errNotCompared
		}
	}
}
