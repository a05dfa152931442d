package access

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nkeys"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Settings of changes to users.
const (
	changeTimeout = 8 * time.Second // longer than the daemon's own time limits, so that the daemon reports an error
	changeRetry   = 200 * time.Millisecond
)

// change is the answer to a write.
type change struct {
	Revision uint64   `json:"revision"`
	Changed  bool     `json:"changed"`
	Applied  []string `json:"applied"`
}

// userRecord is a user, as the control API returns it.
type userRecord struct {
	Name        string `json:"name"`
	Key         string `json:"nkey"`
	Role        string `json:"role"`
	Disabled    bool   `json:"disabled"`
	Revision    uint64 `json:"revision"`
	Quarantined string `json:"quarantined"`
}

func (u userRecord) encode() string {
	if u.Quarantined != "" {
		return "quarantined: " + workload.Shorten(u.Quarantined)
	}
	return check.Encode(check.UserRecord{Key: u.Key, Role: u.Role, Disabled: u.Disabled})
}

// recordChange makes and records one change.
func recordChange(ctx context.Context, c *workload.Client, op *history.Op, method string, req any) history.Outcome {
	return c.Do(ctx, op, changeTimeout, func(ctx context.Context) error {
		var got change
		if err := c.Call(ctx, method, req, &got); err != nil {
			return err
		}
		if got.Revision == 0 {
			return fmt.Errorf("%w: no revision", workload.ErrBadAnswer)
		}
		slices.Sort(got.Applied)
		op.Seq, op.Dup, op.Applied = got.Revision, !got.Changed, strings.Join(got.Applied, ",")
		return nil
	})
}

// user is a user of the harness, with its last known record. One goroutine at a time changes it.
type user struct {
	name string
	pair nkeys.KeyPair

	mu     sync.Mutex
	record check.UserRecord
	rev    uint64
	// memberOf has the user's rooms.
	memberOf map[string]bool
	// unconfirmed repeats the last change of a record, as long as a node has not confirmed it.
	unconfirmed map[string]func(ctx context.Context)
}

func (u *user) current() check.UserRecord {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.record
}

// rooms lists the rooms of the user, sorted.
func (u *user) rooms() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Sorted(maps.Keys(u.memberOf))
}

func newUser(name string) (*user, error) {
	pair, err := nkeys.CreateUser()
	if err != nil {
		return nil, fmt.Errorf("create nkey: %w", err)
	}
	return &user{name: name, pair: pair}, nil
}

// admin makes changes until they are confirmed, and remembers which nodes have not confirmed them.
type admin struct {
	env   *workload.Env
	c     *workload.Client
	nodes []string
}

func newAdmin(ctx context.Context, e *workload.Env, label string, home int) (*admin, error) {
	c, err := e.Connect(ctx, e.Label(label), home)
	if err != nil {
		return nil, err
	}
	return &admin{env: e, c: c, nodes: cluster.Names(cluster.IDs(e.Cluster))}, nil
}

func (a *admin) close() { a.c.Close() }

// errChangeRefused means that the cluster refused a change that the harness needs.
var errChangeRefused = errors.New("a change was refused")

// errNotConfirmed means that ctx ended before the change was confirmed.
var errNotConfirmed = errors.New("a change was not confirmed in time")

// confirm repeats a change until it is confirmed. An invalid or denied one is not repeated.
func (a *admin) confirm(ctx context.Context, attempt func(ctx context.Context) history.Op) (history.Op, error) {
	for {
		op := attempt(ctx)
		if op.Outcome == history.OK {
			return op, nil
		}
		if op.Err == "invalid" || op.Err == "denied" {
			return op, fmt.Errorf("%w: %s %s: %s", errChangeRefused, op.Target, op.Key, op.Err)
		}
		if !await.Sleep(ctx, changeRetry) {
			return op, fmt.Errorf("%w: %s %s: %s", errNotConfirmed, op.Target, op.Key, op.Err)
		}
	}
}

// put writes a record that does not depend on its former value.
func (a *admin) put(ctx context.Context, change history.Op, method string, req any) error {
	_, err := a.confirm(ctx, func(ctx context.Context) history.Op {
		op := change // one for each attempt
		recordChange(ctx, a.c, &op, method, req)
		return op
	})
	return err
}

func (a *admin) role(ctx context.Context, name string, r check.RoleRecord) error {
	r.NoErase = true
	op := history.Op{Kind: history.Put, Target: check.TargetRoles, Key: name, Value: check.Encode(r)}
	return a.put(ctx, op, "roles.put", roleRequest(name, r))
}

func roleRequest(name string, r check.RoleRecord) map[string]any {
	type grant struct {
		Name   string `json:"name"`
		Access string `json:"access"`
	}
	grants := func(m map[string]string) (gs []grant) {
		for n, l := range m {
			gs = append(gs, grant{n, l})
		}
		slices.SortFunc(gs, func(a, b grant) int { return strings.Compare(a.Name, b.Name) })
		return gs
	}
	req := map[string]any{"name": name, "publish": r.Publish, "subscribe": r.Subscribe, "deny": r.Deny,
		"streams": grants(r.Streams), "buckets": grants(r.Buckets), "control": r.Control}
	if len(r.ObjectStores)+len(r.Consumers)+len(r.Services) > 0 || r.Discover || r.ListStreams { // not in all releases
		req["object_stores"], req["consumers"], req["services"] = grants(r.ObjectStores), r.Consumers, r.Services
		req["discover"], req["list_streams"] = r.Discover, r.ListStreams
	}
	return req
}

// levelRequest gives a user a level in a room; "" removes it.
func levelRequest(room, user, level string) (method string, req map[string]any) {
	if level == "" {
		return "rooms.revoke", map[string]any{"room": room, "user": user}
	}
	return "rooms.grant", map[string]any{"room": room, "user": user, "level": level}
}

// room creates a room. Its owner becomes a member.
func (a *admin) room(ctx context.Context, name, owner string, r check.RoomRecord) error {
	op := history.Op{Kind: history.Create, Target: check.TargetRooms, Key: name, Value: check.Encode(r)}
	return a.put(ctx, op, "rooms.create", map[string]any{"name": name, "owner": owner, "subjects": r.Subjects})
}

// member gives a user a level in a room; "" removes it.
func (a *admin) member(ctx context.Context, u *user, room, level string) (history.Op, error) {
	do := func(ctx context.Context) history.Op {
		op := history.Op{Kind: history.Put, Target: check.TargetMembers, Key: room + "." + u.name,
			Value: check.Encode(check.MemberRecord{Level: level})}
		method, req := levelRequest(room, u.name, level)
		recordChange(ctx, a.c, &op, method, req)
		return op
	}
	op, err := a.confirm(ctx, do)
	if err == nil {
		u.mu.Lock()
		if u.memberOf == nil {
			u.memberOf = map[string]bool{}
		}
		if u.memberOf[room] = true; level == "" {
			delete(u.memberOf, room)
		}
		u.mu.Unlock()
	}
	a.remember(u, op, err, do)
	return op, err
}

// add creates the user.
func (a *admin) add(ctx context.Context, u *user, role string) (history.Op, error) {
	key, err := u.pair.PublicKey()
	if err != nil {
		return history.Op{}, fmt.Errorf("read the public key: %w", err)
	}
	rec := check.UserRecord{Key: key, Role: role}
	do := func(ctx context.Context) history.Op {
		op := history.Op{Kind: history.Create, Target: check.TargetUsers, Key: u.name, Value: check.Encode(rec)}
		recordChange(ctx, a.c, &op, "users.add", map[string]string{"name": u.name, "nkey": key, "role": role})
		return op
	}
	op, err := a.confirm(ctx, do)
	if err == nil {
		u.mu.Lock()
		u.record, u.rev = rec, op.Seq
		u.mu.Unlock()
	}
	a.remember(u, op, err, do)
	return op, err
}

// update changes the user by compare-and-set, so that an attempt without an answer cannot succeed
// later.
func (a *admin) update(ctx context.Context, u *user, method string, to check.UserRecord,
	with map[string]any) (history.Op, error) {
	var lost bool
	do := func(ctx context.Context) history.Op {
		if lost {
			a.readRevision(ctx, u)
		}
		u.mu.Lock()
		rev := u.rev
		u.mu.Unlock()
		req := map[string]any{"name": u.name, "expect": rev}
		for k, v := range with {
			req[k] = v
		}
		op := history.Op{Kind: history.Update, Target: check.TargetUsers, Key: u.name, Value: check.Encode(to), Prev: rev}
		lost = recordChange(ctx, a.c, &op, method, req) != history.OK
		if !lost {
			u.mu.Lock()
			u.rev, u.record = op.Seq, to
			u.mu.Unlock()
		}
		return op
	}
	op, err := a.confirm(ctx, do)
	a.remember(u, op, err, do)
	return op, err
}

// readRevision reads the user's revision.
func (a *admin) readRevision(ctx context.Context, u *user) {
	ctx, cancel := context.WithTimeout(ctx, workload.APITimeout)
	defer cancel()
	var got userRecord
	if err := a.c.Call(ctx, "users.show", map[string]string{"name": u.name}, &got); err != nil {
		return // the next attempt then conflicts, and reads it again
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.rev = got.Revision
}

// remember keeps the last change of a record for a repetition, until every node has confirmed it.
func (a *admin) remember(u *user, op history.Op, err error, again func(ctx context.Context) history.Op) {
	u.mu.Lock()
	defer u.mu.Unlock()
	record := op.Target + " " + op.Key
	if u.unconfirmed == nil {
		u.unconfirmed = map[string]func(ctx context.Context){}
	}
	delete(u.unconfirmed, record)
	applied := strings.Split(op.Applied, ",")
	if err == nil && !slices.ContainsFunc(a.nodes, func(n string) bool { return !slices.Contains(applied, n) }) {
		return
	}
	u.unconfirmed[record] = func(ctx context.Context) { a.remember(u, again(ctx), nil, again) }
}

// repeatUnconfirmed repeats the changes that some node has not confirmed. It returns whether every
// node has confirmed all of them.
func (u *user) repeatUnconfirmed(ctx context.Context) bool {
	u.mu.Lock()
	var asks []func(ctx context.Context)
	for _, again := range u.unconfirmed {
		asks = append(asks, again)
	}
	u.mu.Unlock()
	for _, again := range asks {
		again(ctx)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.unconfirmed) == 0
}

// waitConfirmed waits until every node has confirmed every change of the users.
func waitConfirmed(ctx context.Context, users []*user) error {
	return pace.Until(ctx, settleFor, changeRetry, func(ctx context.Context) error {
		for _, u := range users {
			if !u.repeatUnconfirmed(ctx) {
				return fmt.Errorf("%w: %s", errNotConfirmed, u.name)
			}
		}
		return nil
	})
}

func (a *admin) setRole(ctx context.Context, u *user, role string) (history.Op, error) {
	to := u.current()
	to.Role = role
	return a.update(ctx, u, "users.setrole", to, map[string]any{"role": role})
}

func (a *admin) disable(ctx context.Context, u *user) (history.Op, error) {
	to := u.current()
	to.Disabled = true
	return a.update(ctx, u, "users.disable", to, nil)
}

func (a *admin) enable(ctx context.Context, u *user) (history.Op, error) {
	to := u.current()
	to.Disabled = false
	return a.update(ctx, u, "users.enable", to, nil)
}

// delete deletes the user.
func (a *admin) delete(ctx context.Context, u *user) (op history.Op, err error) {
	a.ending(u.rooms(), u.name, func() history.Op {
		if op, err = a.update(ctx, u, "users.delete", check.UserRecord{Disabled: true}, nil); err != nil {
			return history.Op{} // an earlier attempt may have done it
		}
		return op
	})
	return op, err
}

// ending makes a change that also ends a user's memberships in some rooms, and records that.
func (a *admin) ending(rooms []string, user string, change func() history.Op) {
	var ends []history.Op
	for _, room := range rooms {
		op := history.Op{Kind: history.Update, Client: a.c.Name, Target: check.TargetMembers, Key: room + "." + user,
			Value: check.Encode(check.MemberRecord{})}
		a.env.Recorder.Invoke(&op)
		ends = append(ends, op)
	}
	done := change()
	for _, op := range ends {
		op.Outcome, op.Err, op.Applied = done.Outcome, done.Err, done.Applied
		a.env.Recorder.Complete(&op)
	}
}

// rotate replaces the user's key, and returns the old one.
func (a *admin) rotate(ctx context.Context, u *user) (old nkeys.KeyPair, op history.Op, err error) {
	next, err := newUser(u.name)
	if err != nil {
		return nil, history.Op{}, err
	}
	key, err := next.pair.PublicKey()
	if err != nil {
		return nil, history.Op{}, fmt.Errorf("read the public key: %w", err)
	}
	to := u.current()
	to.Key = key
	op, err = a.update(ctx, u, "users.rotate", to, map[string]any{"nkey": key})
	old = u.pair
	if err == nil {
		u.mu.Lock()
		u.pair = next.pair
		u.mu.Unlock()
	}
	return old, op, err
}

// choose returns one of the values.
func choose[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }
