package access

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// ChurnPrefix begins the names of all records of a [Churn].
const ChurnPrefix = "churn-"

const (
	churnOwner = ChurnPrefix + "owner"
	churnHall  = ChurnPrefix + "hall"  // a second room, which never changes
	churnPause = 40 * time.Millisecond // between two changes
	churnTries = 8                     // at each node, after each change
	auditPage  = 20                    // records at most, so that a short trail has several pages
	expiresIn  = time.Second
	expiryWait = 4 * time.Second // until the connections of an expired user must be closed
)

// listened are subjects that a user stays subscribed to while its rights change.
var listened = []string{"acl.news.x", "acl.free.x", "acl.room.a.x"}

// Churn changes one user at random in every way: its record, its role, its room and its levels in rooms.
// After each change the user tries things on connections that were open before, at every node.
//
// A change without an answer may take effect at any time. Another user then takes over.
type Churn struct {
	workload.Group

	env     *workload.Env
	admin   *admin
	probers []*prober
	rng     *rand.Rand
	users   int // so far

	mu   sync.Mutex
	name string // of the user, its role and its room; "" before a new one is made
	pair nkeys.KeyPair

	record      check.UserRecord // the zero value while the user is deleted
	roomDeleted bool
}

var _ workload.Workload = (*Churn)(nil)

// unseeded draws from the runtime's source, so that the branches of a simulated run differ.
type unseeded struct{}

func (unseeded) Uint64() uint64 { return rand.Uint64() }

// Name implements Workload.
func (w *Churn) Name() string { return "a user whose rights change in every way" }

// Setup implements Workload.
func (w *Churn) Setup(ctx context.Context, e *workload.Env) (err error) {
	w.env, w.rng = e, rand.New(unseeded{})
	ctx, cancel := context.WithTimeout(ctx, setupFor)
	defer cancel()
	for _, n := range e.Cluster.Nodes() {
		w.probers = append(w.probers, &prober{witness: newWitness(ctx, e, n), wake: make(chan struct{}, 1)})
	}
	if w.admin, err = newAdmin(ctx, e, "churn-admin", 0); err != nil {
		return err
	}
	w.Members = []*workload.Client{w.admin.c}
	owner, err := newUser(churnOwner)
	if err != nil {
		return err
	}
	if _, err := w.admin.add(ctx, owner, check.AdminRole); err != nil { // the last administrator cannot change
		return err
	}
	hall := check.RoomRecord{Subjects: []string{"acl.room.hall.>"}}
	return errors.Join(w.admin.room(ctx, churnHall, churnOwner, hall), makeStreams(ctx, w.admin.c), w.change(ctx))
}

// Run implements Workload.
func (w *Churn) Run(ctx context.Context, e *workload.Env) (err error) {
	ctx, stop := context.WithCancel(ctx)
	var probing sync.WaitGroup
	defer probing.Wait()
	defer stop()
	for _, p := range w.probers {
		probing.Go(func() {
			for {
				select {
				case <-ctx.Done():
					return
				case <-p.wake:
					w.probe(ctx, p)
				}
			}
		})
	}
	for w.wakeProbers(); err == nil && await.Sleep(ctx, e.Pause(churnPause)); w.wakeProbers() {
		if rand.IntN(4) == 0 { // they race with the change
			w.wakeProbers()
		}
		err = w.change(ctx)
	}
	return err
}

func (w *Churn) wakeProbers() {
	for _, p := range w.probers {
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
}

// Drain implements Workload. It makes the changes whose effect takes a healthy cluster, or time: the user
// loses a stream that it consumes, and expires. Then Drain reads the audit trail.
func (w *Churn) Drain(ctx context.Context, _ *workload.Env) error {
	if err := w.restore(ctx); err != nil {
		return err
	}
	p := pick(w.probers...)
	w.probe(ctx, p) // it has the present key afterwards
	w.loseStream(ctx, p)
	w.probe(ctx, p)
	w.setExpiry(ctx, time.Now().Add(expiresIn))
	await.Sleep(ctx, expiresIn+expiryWait)
	w.probe(ctx, p)
	return w.DrainAudit(ctx, 1+rand.IntN(auditPage))
}

// loseStream takes a stream away from the user, which then listens to its push consumer again.
func (w *Churn) loseStream(ctx context.Context, p *prober) {
	to := w.record
	to.Role = w.name
	if p.session == nil || !w.putUser(ctx, "users.setrole", to, map[string]any{"role": to.Role}) ||
		!w.putRole(ctx, check.RoleRecord{Streams: map[string]string{aclStream: "read"}}) {
		return
	}
	p.session.push(ctx)
	if w.putRole(ctx, check.RoleRecord{}) {
		p.session.receivePushed(ctx)
	}
}

// Close implements Workload.
func (w *Churn) Close() {
	for _, p := range w.probers {
		p.closeSessions()
		p.witness.close()
	}
	w.probers = nil
	w.Group.Close()
}

// change makes one change. If the last one has taken the user or the room away, it brings that back.
func (w *Churn) change(ctx context.Context) error {
	if w.name == "" || w.roomDeleted || !w.record.MayLogIn() {
		return w.restore(ctx)
	}
	to := w.record
	switch rand.IntN(16) {
	case 0:
		to.Disabled = true
		w.putUser(ctx, "users.disable", to, nil)
	case 1:
		w.setExpiry(ctx, time.Unix(1, 0))
	case 2:
		w.putUser(ctx, "users.delete", check.UserRecord{}, nil)
	case 3:
		return w.newKey(ctx, "users.rotate", to, map[string]any{})
	case 4, 5:
		to.Role = pick(w.name, w.name, w.name, "member", check.AdminRole)
		w.putUser(ctx, "users.setrole", to, map[string]any{"role": to.Role})
	case 6, 7, 8:
		w.putRole(ctx, drawRole(w.rng))
	case 9:
		w.roomDeleted = w.put(ctx, "rooms.delete", check.TargetRooms, check.RoomRecord{}, map[string]any{"name": w.name})
	case 10, 11:
		w.putRoom(ctx, "rooms.update")
	default:
		w.setLevel(ctx, pick(w.name, w.name, churnHall), pick("", "observer", "member", "owner"))
	}
	return nil
}

// restore tries to give the user a role and a room, and to let it log in.
func (w *Churn) restore(ctx context.Context) (err error) {
	switch to := w.record; {
	case w.name == "":
		w.users++
		w.use(fmt.Sprintf("%s%d", ChurnPrefix, w.users), nil)
		w.record, w.roomDeleted = check.UserRecord{}, true
		if !w.putRole(ctx, drawRole(w.rng)) {
			w.use("", nil)
			return nil
		}
		err = w.restore(ctx)
		w.setLevel(ctx, w.name, "member")
		w.setLevel(ctx, churnHall, pick("observer", "owner"))
	case to.Key == "":
		err = w.newKey(ctx, "users.add", check.UserRecord{Role: w.name}, map[string]any{"role": w.name})
	case to.Disabled:
		to.Disabled = false
		w.putUser(ctx, "users.enable", to, nil)
	case to.Expired:
		w.setExpiry(ctx, time.Time{})
	}
	if w.roomDeleted {
		w.roomDeleted = !w.putRoom(ctx, "rooms.create")
	}
	return err
}

func (w *Churn) use(name string, pair nkeys.KeyPair) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.name, w.pair = name, pair
}

func (w *Churn) newKey(ctx context.Context, method string, to check.UserRecord, req map[string]any) error {
	u, err := newUser(w.name)
	if err == nil {
		to.Key, err = u.pair.PublicKey()
	}
	if req["nkey"] = to.Key; err == nil && w.putUser(ctx, method, to, req) {
		w.use(w.name, u.pair)
	}
	return err
}

// setExpiry records the user as expired at once, so nothing may be tried until that time.
func (w *Churn) setExpiry(ctx context.Context, at time.Time) {
	to := w.record
	to.Expired = !at.IsZero()
	w.putUser(ctx, "users.setexpiry", to, map[string]any{"expires": at.UTC()})
}

func (w *Churn) putUser(ctx context.Context, method string, to check.UserRecord, req map[string]any) bool {
	if req == nil {
		req = map[string]any{}
	}
	req["name"] = w.name
	ok := w.put(ctx, method, check.TargetUsers, to, req)
	if ok {
		w.record = to
	}
	return ok
}

func (w *Churn) putRole(ctx context.Context, r check.RoleRecord) bool {
	r.NoErase = true
	return w.put(ctx, "roles.put", check.TargetRoles, r, roleRequest(w.name, r))
}

func (w *Churn) putRoom(ctx context.Context, method string) bool {
	r := check.RoomRecord{Subjects: pick(roomSubjects...)}
	return w.put(ctx, method, check.TargetRooms, r, map[string]any{"name": w.name, "owner": churnOwner,
		"subjects": r.Subjects})
}

func (w *Churn) setLevel(ctx context.Context, room, level string) {
	method, req := levelRequest(room, w.name, level)
	w.put(ctx, method, check.TargetMembers, check.MemberRecord{Level: level}, req)
}

// put makes one attempt to write a record, and reports whether it has succeeded.
func (w *Churn) put(ctx context.Context, method, target string, record any, req map[string]any) bool {
	if w.name == "" {
		return false
	}
	op := history.Op{Kind: history.Put, Target: target, Key: w.name, Value: check.Encode(record)}
	if target == check.TargetMembers {
		op.Key = fmt.Sprintf("%s.%s", req["room"], w.name)
	}
	ended := map[string][]string{"users.delete": {w.name, churnHall}, "rooms.delete": {w.name}}[method]
	w.admin.ending(ended, w.name, func() history.Op {
		recordChange(ctx, w.admin.c, &op, method, req)
		return op
	})
	if op.Outcome == history.Unknown {
		w.use("", nil)
	}
	return op.Outcome == history.OK
}

// A prober has the connections of the user to one node.
type prober struct {
	witness *witness
	wake    chan struct{}

	session, listener *session // nil before the first attempt
}

func (p *prober) closeSessions() {
	if p.session != nil {
		p.session.close()
		p.listener.close()
	}
}

// probe tries some things on the connections that are open. After a new key it tries them with the old
// one once more.
func (w *Churn) probe(ctx context.Context, p *prober) {
	w.mu.Lock()
	name, pair := w.name, w.pair
	w.mu.Unlock()
	if p.session != nil && p.witness.up() {
		p.tryThings(ctx)
	}
	if pair == nil || p.session != nil && p.session.pair == pair {
		return
	}
	s, err := newSession(w.env, name, pair, p.witness)
	listener, errListener := newSession(w.env, name, pair, p.witness)
	if err != nil || errListener != nil {
		return // the key has been used before
	}
	p.closeSessions()
	p.session, p.listener, listener.kept = s, listener, map[string]int{}
	if p.witness.up() {
		p.tryThings(ctx)
	}
}

func (p *prober) tryThings(ctx context.Context) {
	user := p.session.user
	all := attempts(user, churnOwner, user, churnHall)
	inRoom := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return !aboutRooms(key) })
	for range churnTries {
		if _, in := p.session.try(ctx, pick(pick(all, all, inRoom)...)); !in || ctx.Err() != nil {
			break
		}
	}
	for _, subject := range listened {
		if _, in := p.listener.try(ctx, check.ActSubscribe+" "+subject); !in || ctx.Err() != nil {
			break
		}
	}
}
