// Package access has recording clients for users and permissions. They log in, try what is allowed
// and what is not, and change who may do what.
package access

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// Sizes and times of Matrix.
const (
	aclUsers   = 14
	aclWorkers = 4 // that try things side by side
	// users whose rights never change, so that every seed has a reader and a writer, each in a room
	aclFixed  = 2
	aclThink  = 8 * time.Millisecond   // a worker's pause between two attempts
	aclEvery  = 250 * time.Millisecond // a change of some user's rights
	settleFor = 20 * time.Second       // for every node to confirm the last change, at the end
	setupFor  = 30 * time.Second
)

// MatrixPrefix begins the names of the users of a Matrix.
const MatrixPrefix = "acl-u"

// Matrix has users who try everything at every node while their roles, rooms and keys change.
type Matrix struct {
	// Applications adds grants that earlier releases refuse: object stores, services, lists and more.
	Applications bool

	env       *workload.Env
	admin     *admin // makes the changes
	witnesses []*witness
	users     []*user
	roles     []string
	rooms     []string

	mu       sync.Mutex
	sessions map[string]*session // by user, key and node
	old      map[string]nkeys.KeyPair

	workload.Group
}

var _ workload.Workload = (*Matrix)(nil)

// Name implements Workload.
func (w *Matrix) Name() string { return "users who try everything" }

// Setup implements Workload: streams, roles, rooms and users.
func (w *Matrix) Setup(ctx context.Context, e *workload.Env) error {
	w.env, w.sessions, w.old = e, map[string]*session{}, map[string]nkeys.KeyPair{}
	ctx, cancel := context.WithTimeout(ctx, setupFor)
	defer cancel()
	for _, n := range e.Cluster.Nodes() {
		w.witnesses = append(w.witnesses, newWitness(ctx, e, n))
	}
	var err error
	if w.admin, err = newAdmin(ctx, e, "acl-admin", 0); err != nil {
		return err
	}
	var more []jetstream.StreamConfig
	if w.Applications {
		more = append(more, objectStoreConfig())
	}
	if err := makeStreams(ctx, w.admin.c, more...); err != nil {
		return err
	}
	rng := rand.New(rand.NewPCG(e.Seed, workload.Hash("acl setup")))
	if err := w.makeRoles(ctx, rng); err != nil {
		return err
	}
	return w.makeUsers(ctx, rng)
}

func makeStreams(ctx context.Context, c *workload.Client, more ...jetstream.StreamConfig) error {
	for _, s := range append([]jetstream.StreamConfig{
		{Name: aclStream, Subjects: []string{"acl.orders.>"}, Replicas: 3, MaxMsgs: 1000, AllowDirect: true},
		{Name: aclVictim, Subjects: []string{"aclx.victim"}, Storage: jetstream.MemoryStorage, Replicas: 1},
		{Name: "KV_" + aclBucket, Subjects: []string{"$KV." + aclBucket + ".>"}, Replicas: 3, MaxMsgsPerSubject: 1,
			AllowRollup: true, AllowDirect: true, DenyDelete: true},
		{Name: "KV_" + aclForeign, Subjects: []string{"$KV." + aclForeign + ".>"}, Replicas: 3, MaxMsgsPerSubject: 1,
			AllowRollup: true, AllowDirect: true, DenyDelete: true},
	}, more...) {
		err := pace.Until(ctx, setupFor, changeRetry, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			_, err := c.JS.CreateOrUpdateStream(ctx, s)
			return err
		})
		if err != nil {
			return fmt.Errorf("create stream %s: %w", s.Name, err)
		}
	}
	return nil
}

// Fixed roles, beside those that the seed draws.
const (
	roleWriter = "acl-writer"
	roleReader = "acl-reader"
	roleNone   = "acl-none"
)

func (w *Matrix) makeRoles(ctx context.Context, rng *rand.Rand) error {
	all := map[string]check.RoleRecord{
		roleWriter: {Publish: []string{"acl.news.>", "acl.svc.*", "acl.orders.*"}, Deny: []string{"acl.news.secret.>"},
			Buckets: map[string]string{aclBucket: "write"}, Streams: map[string]string{aclStream: "consume"}, Control: "read"},
		roleReader: {Subscribe: []string{"acl.news.>"}, Deny: []string{"acl.news.secret.>"},
			Buckets: map[string]string{aclBucket: "read"}, Streams: map[string]string{aclStream: "read"}},
		roleNone: {},
	}
	if w.Applications {
		grantApplications(all)
	}
	for i := range 4 {
		all[fmt.Sprintf("acl-r%d", i)] = drawRole(rng)
	}
	w.roles = []string{"member", check.AdminRole}
	for name := range all {
		w.roles = append(w.roles, name)
	}
	slices.Sort(w.roles)
	for _, name := range w.roles {
		if r, ok := all[name]; ok {
			if err := w.admin.role(ctx, name, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// drawRole draws a role over the subjects that users try.
func drawRole(rng *rand.Rand) check.RoleRecord {
	some := func(share float64, of ...string) (out []string) {
		for _, s := range of {
			if rng.Float64() < share {
				out = append(out, s)
			}
		}
		return out
	}
	r := check.RoleRecord{
		Publish: some(0.4, "acl.news.*", "acl.news.>", "acl.free.x", "acl.room.a.*", "acl.svc.x", "acl.svc.>",
			"acl.orders.x"),
		Subscribe: some(0.4, "acl.news.x", "acl.news.>", "acl.free.>", "acl.room.>", "acl.room.c.*.x", "acl.orders.>"),
		Deny:      some(0.3, "acl.news.secret.>", "acl.room.b.>", "acl.free.x", "acl.svc.x", "acl.orders.secret"),
		Control:   choose(rng, "", "", "read"),
	}
	if l := choose(rng, "", "read", "write"); l != "" {
		r.Buckets = map[string]string{choose(rng, aclBucket, aclForeign): l}
	}
	if l := choose(rng, "", "read", "consume"); l != "" {
		r.Streams = map[string]string{choose(rng, aclStream, aclVictim): l}
	}
	return r
}

var roomSubjects = [][]string{{"acl.room.a.>"}, {"acl.room.b.x"}, {"acl.room.c.*.x", "acl.news.secret.x"}}

func (w *Matrix) makeUsers(ctx context.Context, rng *rand.Rand) error {
	owner, err := newUser("acl-owner")
	if err != nil {
		return err
	}
	// the last administrator cannot be changed: this one stays
	if _, err := w.admin.add(ctx, owner, check.AdminRole); err != nil {
		return err
	}
	w.rooms = []string{"acl-a", "acl-b", "acl-c"}
	for i, subjects := range roomSubjects {
		if err := w.admin.room(ctx, w.rooms[i], owner.name, check.RoomRecord{Subjects: subjects}); err != nil {
			return err
		}
	}
	for i := range aclUsers {
		u, err := newUser(fmt.Sprintf("%s%02d", MatrixPrefix, i))
		if err != nil {
			return err
		}
		role, room := w.roles[i%len(w.roles)], rng.IntN(len(w.rooms)+1)
		if i < aclFixed {
			role, room = []string{roleReader, roleWriter}[i], i
		}
		if _, err := w.admin.add(ctx, u, role); err != nil {
			return err
		}
		if room < len(w.rooms) {
			if _, err := w.admin.member(ctx, u, w.rooms[room], choose(rng, "member", "observer", "owner")); err != nil {
				return err
			}
		}
		w.users = append(w.users, u)
	}
	return nil
}

// session returns the connection of a user with a key to a node.
func (w *Matrix) session(user string, pair nkeys.KeyPair, v *witness) (*session, error) {
	a, err := newSession(w.env, user, pair, v)
	if err != nil {
		return nil, err
	}
	id := user + " " + a.key + " " + string(v.node.ID())
	w.mu.Lock()
	defer w.mu.Unlock()
	if have := w.sessions[id]; have != nil {
		return have, nil
	}
	w.sessions[id] = a
	return a, nil
}

// Run implements Workload.
func (w *Matrix) Run(ctx context.Context, e *workload.Env) error {
	if w.admin == nil {
		return workload.ErrNotSetUp
	}
	errs := make([]error, aclWorkers+1)
	var wg sync.WaitGroup
	for i := range aclWorkers {
		rng := rand.New(rand.NewPCG(e.Seed, workload.Hash(fmt.Sprintf("acl worker %d", i))))
		wg.Go(func() { errs[i] = w.work(ctx, rng) })
	}
	wg.Go(func() { errs[aclWorkers] = w.changes(ctx, rand.New(rand.NewPCG(e.Seed, workload.Hash("acl changes")))) })
	wg.Wait()
	return errors.Join(errs...)
}

// work tries one thing after the other, as any user, at any node.
func (w *Matrix) work(ctx context.Context, rng *rand.Rand) error {
	for await.Sleep(ctx, w.env.Pause(aclThink)) {
		u := w.users[rng.IntN(len(w.users))]
		v := w.witnesses[rng.IntN(len(w.witnesses))]
		key := choose(rng, w.tries(u.name)...)
		if !v.up() {
			continue
		}
		pair := w.pairOf(u, rng)
		a, err := w.session(u.name, pair, v)
		if err != nil {
			return err
		}
		a.try(ctx, key)
	}
	return nil
}

// pairOf is the user's key, or sometimes its former one.
func (w *Matrix) pairOf(u *user, rng *rand.Rand) nkeys.KeyPair {
	w.mu.Lock()
	old := w.old[u.name]
	w.mu.Unlock()
	if old != nil && rng.IntN(10) == 0 {
		return old
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.pair
}

// tries lists everything that a user tries.
func (w *Matrix) tries(user string) []string {
	other := w.users[0].name
	if other == user {
		other = w.users[1].name
	}
	all := attempts(user, other, w.rooms...)
	if w.Applications {
		all = append(all, applicationAttempts()...)
	}
	return all
}

// attempts lists what a user can try, with the name of another user and those of rooms.
func attempts(user, other string, rooms ...string) []string {
	keys := []string{
		check.ActLogin, check.ActStatus, check.ActRead + " users.list", check.ActRead + " users.show " + other,
		check.ActInbox + " " + other, check.ActInbox + " " + user,
		check.ActInfo + " " + aclStream, check.ActInfo + " " + aclVictim,
		consumeOrders, check.ActGet + " " + aclStream + " acl.orders.>",
		check.ActDirect + " " + aclStream + " acl.orders.>",
		check.ActDivert + " " + aclStream, check.ActDivert + " " + aclStream + " durable",
		check.ActManage + " create " + aclScratch, check.ActManage + " delete " + aclVictim,
		check.ActManage + " purge " + aclVictim, check.ActStore + " acl.orders.x",
		check.ActRequest + " acl.svc.x", check.ActRequest + " acl.svc.x.y",
		check.ActReply + " acl.svc.x acl.news.*", check.ActReply + " acl.svc.x acl.free.*",
		check.ActReply + " acl.svc.x acl.room.a.*",
		check.ActBounce + " acl.news.*", check.ActBounce + " acl.room.a.*",
		check.ActReply + " acl.svc.x " + witnessInbox + "*", check.ActBounce + " " + witnessInbox + "*",
	}
	for _, s := range []string{"acl.news.x", "acl.news.x.y", "acl.news.secret.x", "acl.free.x", "acl.room.a.x",
		"acl.room.a.x.y", "acl.room.b.x", "acl.room.b.x.y", "acl.room.c.k.x"} {
		keys = append(keys, check.ActPublish+" "+s)
	}
	for _, s := range []string{"acl.news.>", "acl.news.*", "acl.news.secret.x", "acl.free.>", "acl.room.>", "acl.room.a.>",
		"acl.room.b.*", "acl.room.b.x", "acl.room.c.*.x", "acl.orders.>",
		"acl.>", ">", "*.news.x", "$JS.API.>", "$KV.>", "_INBOX.>", "unibus.v1.>"} {
		keys = append(keys, check.ActSubscribe+" "+s)
	}
	for _, b := range []string{aclBucket, aclForeign} {
		keys = append(keys, check.ActKVGet+" "+b+".k", check.ActKVPut+" "+b+".k", check.ActRollup+" "+b+".k")
	}
	for _, s := range []string{"settings.put", "users.add", "users.disable", "users.setrole", "roles.put",
		"cluster.scale"} {
		keys = append(keys, check.ActWrite+" "+s)
	}
	for _, room := range rooms {
		keys = append(keys, check.ActShowRoom+" "+room, check.ActGrant+" "+room)
	}
	return keys
}

// aboutRooms reports whether the level in a room can decide about an attempt.
func aboutRooms(key string) bool {
	action, object, _ := strings.Cut(key, " ")
	return action == check.ActShowRoom || action == check.ActGrant || strings.HasPrefix(object, "acl.room.")
}

// changes changes the permissions of one user after the other.
func (w *Matrix) changes(ctx context.Context, rng *rand.Rand) error {
	for await.Sleep(ctx, w.env.Pause(aclEvery)) {
		u := w.users[aclFixed+rng.IntN(len(w.users)-aclFixed)]
		err := w.changeOne(ctx, u, rng)
		if err != nil && ctx.Err() == nil {
			return err
		}
		for _, u := range w.users {
			u.repeatUnconfirmed(ctx)
		}
	}
	return nil
}

func (w *Matrix) changeOne(ctx context.Context, u *user, rng *rand.Rand) (err error) {
	now := u.current()
	switch k := rng.IntN(10); {
	case now.Disabled && k < 7:
		_, err = w.admin.enable(ctx, u)
	case k < 2:
		_, err = w.admin.disable(ctx, u)
	case k < 5:
		_, err = w.admin.setRole(ctx, u, choose(rng, w.roles...))
	case k < 9:
		// Removing a user from a room matters only for members.
		room, level := choose(rng, w.rooms...), choose(rng, "member", "observer", "owner")
		if in := u.rooms(); len(in) > 0 && rng.IntN(2) == 0 {
			room, level = choose(rng, in...), ""
		}
		_, err = w.admin.member(ctx, u, room, level)
	default:
		var old nkeys.KeyPair
		if old, _, err = w.admin.rotate(ctx, u); err == nil {
			w.mu.Lock()
			w.old[u.name] = old
			w.mu.Unlock()
		}
	}
	return err
}

// WaitConfirmed waits until every node has confirmed every change. The workload must be paused.
func (w *Matrix) WaitConfirmed(ctx context.Context) error {
	return waitConfirmed(ctx, w.users)
}

// TryAll tries everything as every user at every node. The workload must be paused.
func (w *Matrix) TryAll(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(aclWorkers)
	for _, u := range w.users {
		for _, v := range w.witnesses {
			g.Go(func() error {
				w.tryAllAs(ctx, u, v)
				return nil
			})
		}
	}
	_ = g.Wait() // no attempt returns an error
}

// tryAllAs tries everything as one user at one node.
func (w *Matrix) tryAllAs(ctx context.Context, u *user, v *witness) {
	a, err := w.session(u.name, u.pair, v)
	if err != nil {
		return // a key that has no public key does not get so far
	}
	for _, key := range w.tries(u.name) {
		if ctx.Err() != nil {
			return
		}
		out, did := a.try(ctx, key)
		if !did && out == history.Failed {
			return // the user may not come in: one refusal says it all
		}
	}
}

// Close implements Workload.
func (w *Matrix) Close() {
	w.mu.Lock()
	sessions := w.sessions
	w.sessions = map[string]*session{}
	w.mu.Unlock()
	for _, a := range sessions {
		a.close()
	}
	for _, v := range w.witnesses {
		v.close()
	}
	w.witnesses = nil
	if w.admin != nil {
		w.admin.close()
	}
}
