package api

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/rules"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

const (
	// How long a finished write waits for other nodes to apply it. The answer names the slower
	// ones.
	followersWait = time.Second
	// How long a write that lost a race waits for the winner to reach the index.
	raceWait = 50 * time.Millisecond
)

// plan is one record to write. If unchanged is set there is nothing to write, and revision is that
// of the present record.
type plan struct {
	key       string
	record    any       // nil deletes
	fillLimit fillLimit // how full the bucket may be; 0 means fillLimitToEdit
	unchanged bool
	revision  uint64
	differs   string // see control.Change
}

// commit makes one change of users, roles, rooms or members.
//
// decide looks at the index, which is the whole bucket at one revision: the name is free, the key
// is unused, an administrator remains. The write then requires that the bucket still ends at that
// revision. If it does not, another change won the race, and commit decides again. So any number of
// nodes decide as one. A change is a single message, so it is never half done.
//
// commit also looks up the caller's rights before each decision, and decide gets them. For changes
// of users they are the rights just before the change. For other buckets they are those that this
// node has applied.
func (a *Server) commit(ctx context.Context, who caller, what string, b access.Bucket,
	decide func(who caller) (plan, error)) (control.Change, error) {
	turn := &writeTurn{server: a, bucket: b}
	if err := turn.take(ctx); err != nil {
		return control.Change{}, err
	}
	p, seq, err := a.decideAndWrite(ctx, who, what, turn, decide)
	if err == nil && !p.unchanged {
		a.announce(ctx, b, seq)
	}
	turn.release()
	if err != nil {
		return control.Change{}, err
	}
	var want access.Revisions
	want[b] = seq
	if u, ok := p.record.(access.User); ok && !u.Disabled {
		want[access.Roles] = a.revisionOfRoles(u.Role)
	}
	if p.unchanged && b == access.Members {
		// A membership also ends with its room or its user. A node that lacks that change still grants it.
		mine, _ := a.users.Index().Revisions()
		want[access.Rooms], want[access.Users] = mine[access.Rooms], mine[access.Users]
	}
	applied, pending := a.waitFollowers(ctx, want)
	return control.Change{Revision: seq, Changed: !p.unchanged, Differs: p.differs, Applied: applied, Pending: pending},
		nil
}

func (a *Server) rules() rules.Rules {
	return rules.Rules{Index: a.users.Index(), IsReservedKey: a.identities.Reserved,
		NewError: func(code, message string) error { return &control.Error{Code: control.Code(code), Message: message} }}
}

// announce tells all nodes of a change, and waits a while until this one has applied it.
func (a *Server) announce(ctx context.Context, b access.Bucket, seq uint64) {
	var revisions access.Revisions
	revisions[b] = seq
	a.users.Hint(b, seq)
	a.users.Announce(a.js.NC, revisions)
	a.changed()
	ctx, cancel := context.WithTimeout(ctx, followersWait)
	defer cancel()
	_ = a.users.WaitApplied(ctx, b, seq) // the answer says which nodes have applied it
}

// writeTurn is one request's turn to write to a bucket. This node's writes would otherwise race with each other.
type writeTurn struct {
	server *Server
	bucket access.Bucket
	held   bool
}

func (t *writeTurn) take(ctx context.Context) error {
	a, b := t.server, t.bucket
	if why := a.bucketDown(users.BucketNames[b], b.String()); why != "" {
		return control.Errorf(control.Unavailable, "%s", why)
	}
	select {
	case a.writing[b] <- struct{}{}:
		t.held = true
		return nil
	case <-ctx.Done():
		return control.Errorf(control.Unavailable, "too many other changes of %s", b)
	}
}

func (t *writeTurn) release() {
	if t.held {
		t.held = false
		<-t.server.writing[t.bucket]
	}
}

// decideAndWrite repeats until the write succeeds or the decision is final.
//
// Before it refuses a request or finds nothing to change, it asks the leader whether the index is up to date. It
// releases the turn for that. Otherwise a request would spend its time on the round trips of all those before it.
func (a *Server) decideAndWrite(ctx context.Context, who caller, what string, turn *writeTurn,
	decide func(who caller) (plan, error)) (plan, uint64, error) {
	who.change = nuid.Next()
	b := turn.bucket
	var tried plan
	var before attempt
	for {
		// read before the decision: a change that it misses makes the write fail
		revisions, _ := a.users.Index().Revisions()
		now, err := a.reauthorize(who)
		if err != nil {
			seq, err := a.deniedAfterAttempt(ctx, b, before, err)
			return tried, seq, err // without an error the change was done
		}
		who = now
		p, err := decide(who)
		if err != nil || p.unchanged {
			// Without the turn, the index has caught up already. It only must not have changed during the decision.
			after, _ := a.users.Index().Revisions()
			fresh := after[b] == revisions[b]
			var errFresh error
			if turn.held {
				turn.release()
				fresh, errFresh = a.upToDate(ctx, b, revisions[b])
			}
			switch {
			case errFresh != nil:
				return p, 0, errFresh
			case fresh && a.wasStoredAnyway(ctx, b, before):
				return tried, before.revision + 1, nil
			case fresh:
				return p, p.revision, err
			}
			continue
		}
		if !turn.held {
			if err := turn.take(ctx); err != nil {
				return p, 0, err
			}
			continue
		}
		m, err := a.message(who, what, b, p, &streams.Expect{Seq: revisions[b], Whole: true})
		if err != nil {
			return p, 0, err
		}
		if !who.own {
			if err := a.checkSpace(users.BucketNames[b], m, cmp.Or(p.fillLimit, fillLimitToEdit)); err != nil {
				seq, err := a.deniedAfterAttempt(ctx, b, before, err)
				return tried, seq, err
			}
		}
		if mutant.Planted == mutant.SuccessBeforeConfirmed {
			return p, revisions[b] + 1, a.js.NC.PublishMsg(m)
		}
		seq, err := a.publishAudited(ctx, b, p.fillLimit, revisions[b], m)
		if err == nil {
			return p, seq, nil
		}
		if typed, ok := errors.AsType[*control.Error](err); ok {
			return p, 0, typed
		}
		if streams.NotSent(err) && await.Sleep(ctx, raceWait) {
			continue // a leader was just elected, and this node cannot reach it yet
		}
		if isFull(err) {
			seq, err := a.refusedFull(ctx, b, attempt{m: m, revision: revisions[b]})
			return p, seq, err
		}
		if !streams.HasCode(err, streams.CodeWrongSequence, streams.CodeInProcess) {
			return p, 0, a.writeFailed(b, err)
		}
		tried, before = p, attempt{m: m, revision: revisions[b]}
		if err := a.afterRace(ctx, b, revisions[b]); err != nil {
			return p, 0, err
		}
	}
}

// attempt is a write that was refused because of the revision that it expects.
type attempt struct {
	m        *nats.Msg
	revision uint64
}

// wasStoredAnyway reports whether the real leader has accepted an attempt that a deposed one refused. The next
// decision then takes the caller's own change for that of another.
func (a *Server) wasStoredAnyway(ctx context.Context, b access.Bucket, before attempt) bool {
	if before.m == nil {
		return false
	}
	stored, err := a.writtenInstead(ctx, b, before)
	return err == nil && before.matches(stored)
}

// deniedAfterAttempt is for a caller who lost its rights after an attempt was refused. A deposed
// leader may have refused what the real leader accepted. The attempt could only become the next
// revision. So the record at that revision tells whether it was done, while the caller still had
// the right. Without an error it was done.
func (a *Server) deniedAfterAttempt(ctx context.Context, b access.Bucket, before attempt, why error) (uint64, error) {
	if before.m == nil {
		return 0, why
	}
	stored, err := a.writtenInstead(ctx, b, before)
	switch {
	case err != nil || stored.Seq != before.revision+1:
		return 0, control.Errorf(control.Unknown, "%v; an earlier attempt may have been done, and this cannot be "+
			"checked", why)
	case before.matches(stored):
		return stored.Seq, nil
	}
	return 0, why
}

// writtenInstead reads the first record from the revision that the attempt would have got.
func (a *Server) writtenInstead(ctx context.Context, b access.Bucket, w attempt) (streams.Stored, error) {
	bucket := users.BucketNames[b]
	return a.js.Next(ctx, streams.BucketStream(bucket), w.revision+1, streams.KeySubject(bucket, ">"))
}

// matches reports whether a record is the attempt's own. Two requests can write equal records.
func (w attempt) matches(m streams.Stored) bool {
	return m.Seq == w.revision+1 && m.Header.Get(headerID) == w.m.Header.Get(headerID)
}

// publishAudited writes a message that expects the bucket to end at that revision.
func (a *Server) publishAudited(ctx context.Context, b access.Bucket, r fillLimit, revision uint64,
	m *nats.Msg) (uint64, error) {
	if err := a.protectAuditRecords(ctx, b, r, revision, m); err != nil {
		return 0, err
	}
	return a.js.Publish(ctx, m.Subject, m.Header, m.Data, nil)
}

// protectAuditRecords prepares a write to a key that has not changed after that revision; see
// [Trail.carryAuditRecords].
func (a *Server) protectAuditRecords(ctx context.Context, b access.Bucket, r fillLimit, revision uint64,
	m *nats.Msg) error {
	bucket := users.BucketNames[b]
	if a.trail.auditedRevision(bucket) >= revision {
		return nil
	}
	err := a.trail.carryAuditRecords(ctx, bucket, m, r)
	if _, typed := errors.AsType[*control.Error](err); err == nil || typed || streams.NotSent(err) {
		return err
	}
	return unreadableBucket(b, err)
}

// upToDate reports whether the index has everything that the bucket's leader has. If not, it waits
// for the rest. A decision to write nothing needs this.
func (a *Server) upToDate(ctx context.Context, b access.Bucket, revision uint64) (bool, error) {
	info, err := a.js.StreamInfo(ctx, streams.BucketStream(users.BucketNames[b]))
	for streams.NotSent(err) && await.Sleep(ctx, raceWait) {
		info, err = a.js.StreamInfo(ctx, streams.BucketStream(users.BucketNames[b]))
	}
	if err != nil {
		return false, unreadableBucket(b, err)
	}
	if info.State.LastSeq <= revision {
		return true, nil
	}
	a.users.Hint(b, info.State.LastSeq)
	if err := a.users.WaitApplied(ctx, b, info.State.LastSeq); err != nil {
		return false, control.Errorf(control.Unavailable, "%v", err)
	}
	return false, nil
}

// unreadableBucket is the error of a request without any effect.
func unreadableBucket(b access.Bucket, err error) error {
	switch {
	case streams.NotSent(err):
		return control.Errorf(control.Unavailable, "the %s have no leader", b)
	case errors.Is(err, context.DeadlineExceeded):
		return control.Errorf(control.Unavailable, "the %s have no leader, or it did not answer within %s", b,
			requestTimeout)
	}
	return control.Errorf(control.Unavailable, "the %s cannot be read: %v", b, err)
}

// message encodes a plan as a write.
func (a *Server) message(who caller, what string, b access.Bucket, p plan, expect *streams.Expect) (*nats.Msg, error) {
	h := who.headers(what, a.node)
	h.Set(headerID, who.change)
	var body []byte
	if p.record == nil || access.IsBinding(b, p.key) { // see access.BindingRecord
		h.Set("KV-Operation", "DEL")
	}
	if p.record != nil {
		var err error
		if body, err = a.rules().Encode(p.record); err != nil {
			return nil, err
		}
	}
	return streams.NewMsg(streams.KeySubject(users.BucketNames[b], p.key), h, body, expect), nil
}

func (a *Server) writeFailed(b access.Bucket, err error) error {
	switch {
	case streams.NotSent(err):
		return control.Errorf(control.Unavailable, "the %s have no leader", b)
	case errors.Is(err, context.DeadlineExceeded):
		return control.Errorf(control.Unknown, "no majority confirmed the change within %s; it may still take "+
			"effect. Retrying the request is safe", requestTimeout)
	}
	return control.Errorf(control.Unknown, "the change was not confirmed: %v", err)
}

// afterRace waits until the index has the winner's change, or a moment.
func (a *Server) afterRace(ctx context.Context, b access.Bucket, revision uint64) error {
	a.users.Hint(b, revision+1)
	wait, cancel := context.WithTimeout(ctx, raceWait)
	defer cancel()
	_ = a.users.WaitApplied(wait, b, revision+1)
	if !await.Sleep(ctx, rand.N(busyWait)) {
		return control.Errorf(control.Unavailable, "too many other changes of %s", b)
	}
	return nil
}

// waitFollowers waits until the nodes that are up have applied the revisions. It returns which
// have and which have not.
func (a *Server) waitFollowers(ctx context.Context, want access.Revisions) (applied, pending []string) {
	ctx, cancel := context.WithTimeout(ctx, followersWait)
	defer cancel()
	peers := map[string]bool{}
	for _, p := range a.health().Peers {
		peers[p.Name] = p.Current
	}
	for {
		done, rest, wait, changed := a.users.Behind(peers, want)
		_, mine := a.users.Index().Revisions()
		self := a.users.OnDisk().Reached(want)
		if self && !wait || ctx.Err() != nil {
			return a.sorted(done, rest, self)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-mine:
		}
	}
}

func (a *Server) sorted(applied, pending []string, self bool) ([]string, []string) {
	if self {
		applied = append(applied, a.node)
	} else {
		pending = append(pending, a.node)
	}
	slices.Sort(applied)
	slices.Sort(pending)
	return applied, pending
}
