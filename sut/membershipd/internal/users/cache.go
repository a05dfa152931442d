// Package users authenticates clients and keeps their permissions current on this node. It watches the KV buckets
// of users, roles, rooms and members, and applies changes to open connections. It also keeps a snapshot on disk, so
// that users can log in while the cluster has no quorum.
package users

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/memory"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	subjectApplied     = "unibus.internal.applied" // in CONTROL: what each node has applied
	announceInterval   = time.Second
	maxAnnouncementAge = 3 * time.Second // a node that was silent for longer is not waited for
	sweepInterval      = 5 * time.Second
	confirmInterval    = 10 * time.Second // between two notes on disk of how fresh the index is
	clockTolerance     = time.Minute      // by which a time on disk may be in the future
	saveRetry          = 5 * time.Second
	waitingRecords     = 1 << 17 // waiting for the journal; with more, a snapshot replaces it
)

// Cache holds who may do what on this node.
//
//	bucket -> bucketWatcher -> index -> rights of open connections
//	                            |  ^
//	                            |  +-- authenticator (every connect), control API (every call)
//	                            +----> journal (synced) -> announce "applied" to the other nodes
//
// Only Persist waits for the disk. If the disk hangs, changes still take effect, but this node does
// not announce them as applied.
type Cache struct {
	log      *slog.Logger
	node     string
	key      string // public key of this node's own identity
	enforce  bool
	maxStale time.Duration
	limits   access.Limits
	index    *access.Index
	buckets  [access.NumBuckets]*bucketWatcher // nil until Watch
	sessions *sessions
	parking  *parking
	memory   *memory.Budget

	connections atomic.Pointer[Connections] // nil until the server runs

	// complete says that the index has had all users at some time: from disk, or from every bucket. Before
	// that it may have a user, and lack the later record that disables it.
	complete atomic.Bool

	kicked  atomic.Uint64
	rewinds atomic.Uint64
	applied *appliedRevisions
	revoked *revocations
	catalog catalog

	mu      sync.Mutex // keeps journal and index in the same order; never held during disk I/O
	lineage access.Lineage
	synced  [access.NumBuckets]bool
	waiting []access.Record  // in force but not in the journal yet
	saved   bool             // the disk has everything in the index except waiting
	ondisk  access.Revisions // valid while saved
	saving  bool             // a snapshot is being written
	due     bool             // a snapshot must be written
	renewed uint64           // counts changes that only a later snapshot can save
	tried   time.Time        // last attempt to save

	store     *access.Store // used by Load, then by Persist
	unwritten chan struct{} // wakes Persist

	confirmed [access.NumBuckets]atomic.Pointer[time.Time] // when each bucket last had nothing newer than the index
	noted     time.Time                                    // time of an earlier process's last confirmation, from disk
}

// Config describes the node to a Cache.
type Config struct {
	Node         string
	Dir          string        // of the copy on disk
	Enforce      bool          // limit every user to the permissions of its role and rooms
	MaxStaleness time.Duration // refuse users when the index is older; 0 means never
	Limits       access.Limits // of this node, see access.Limits.Within
}

// New returns an empty Cache. Call Load, then Watch.
func New(c Config, log *slog.Logger) *Cache {
	return &Cache{
		log: log, node: c.Node, enforce: c.Enforce, maxStale: c.MaxStaleness, limits: c.Limits, index: access.NewIndex(),
		sessions: newSessions(), memory: memory.NewBudget(memory.AvailableBytes(), log),
		store: access.NewStore(c.Dir), unwritten: make(chan struct{}, 1), applied: newAppliedRevisions(),
		revoked: newRevocations(), parking: newParking(),
	}
}

// Load reads the copy on disk. key is the public key of this node's own identity. A damaged copy is
// renamed, and no user is known until the buckets are read.
func (p *Cache) Load(key string) error {
	p.key = key
	p.mu.Lock()
	defer p.mu.Unlock()
	start := time.Now()
	x, err := p.store.Load()
	if x == nil {
		return fmt.Errorf("load the users: %w", err)
	}
	if err != nil {
		p.log.Error("cannot use the users on disk", "error", err)
	}
	p.index, p.lineage, p.saved, p.noted = x, p.store.Lineage(), p.store.Ready(), p.store.Confirmed()
	if p.saved {
		p.complete.Store(true)
		p.ondisk, _ = x.Revisions()
		p.log.Info("users loaded from disk", "users", x.Stats().Users,
			"took", time.Since(start).Round(time.Millisecond))
	}
	return nil
}

// Index returns the present index. Load replaces it.
func (p *Cache) Index() *access.Index { return p.index }

// Disconnected counts connections that were closed because their user's rights changed.
func (p *Cache) Disconnected() uint64 { return p.kicked.Load() }

// Rewinds counts buckets that were read anew because they went backwards.
func (p *Cache) Rewinds() uint64 { return p.rewinds.Load() }

// Sessions counts the open connections of users.
func (p *Cache) Sessions() int { return p.sessions.count() }

// Behind lists which nodes have applied the revisions. See appliedRevisions.splitByProgress.
func (p *Cache) Behind(nodes map[string]bool, want access.Revisions) (done, pending []string, wait bool,
	changed <-chan struct{}) {
	mine, _ := p.index.Revisions()
	return p.applied.splitByProgress(nodes, want, mine)
}

// LacksApplicationGrants reports whether another node, when it was last heard, ran a release that
// cannot read roles with object stores, services and the like.
func (p *Cache) LacksApplicationGrants(node string) bool {
	p.applied.mu.Lock()
	defer p.applied.mu.Unlock()
	return p.applied.nodes[node].lacksGrants
}

// Connections are those of the embedded server.
type Connections interface {
	Close(cid uint64)
	Open(cid uint64) bool
}

// Use sets the connections. Call it before the server starts.
func (p *Cache) Use(c Connections) { p.connections.Store(&c) }

// hasRoom reports whether the user may have one more connection to this node.
func (p *Cache) hasRoom(name string, limit int) bool {
	if p.sessions.countOf(name) < limit {
		return true
	}
	p.dropClosed(p.sessions.of(name)) // some may have ended since the last sweep
	return p.sessions.countOf(name) < limit
}

// Watch follows the buckets, and bounds the memory of connections, until ctx ends.
func (p *Cache) Watch(ctx context.Context, tasks *sync.WaitGroup, js streams.Client) {
	for b := range access.Bucket(access.NumBuckets) {
		p.buckets[b] = newBucketWatcher(b, js, p)
	}
	for _, f := range p.buckets {
		tasks.Go(func() { f.run(ctx) })
	}
	tasks.Go(func() { p.memory.Run(ctx) })
	p.applied.onWritten(func(r access.Revisions) {
		for b := range r {
			p.Hint(access.Bucket(b), r[b])
		}
	})
}

// Hint tells the watcher that a revision exists.
func (p *Cache) Hint(b access.Bucket, revision uint64) { p.buckets[b].hint(revision) }

// Apply puts records in force. Persist writes them to disk.
func (p *Cache) Apply(records []access.Record) {
	if len(records) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enact(p.index.Apply(records...))
	if !p.saved && !p.saving {
		return // the first snapshot will include them
	}
	p.waiting = append(p.waiting, records...)
	if len(p.waiting) > waitingRecords {
		p.requestSnapshot()
	}
	p.signal()
}

// replace makes records the whole content of a bucket that was replaced or lost its end.
func (p *Cache) replace(b access.Bucket, created string, last uint64, records []access.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index.Replace(b, last, records)
	p.lineage[b] = created
	p.update(p.sessions.list())
	p.requestSnapshot()
	p.signal()
}

// requestSnapshot is for changes that the journal cannot express.
func (p *Cache) requestSnapshot() {
	p.saved, p.due, p.waiting = false, true, nil
	p.renewed++
}

func (p *Cache) signal() {
	select {
	case p.unwritten <- struct{}{}:
	default:
	}
}

// Persist writes changes to disk and announces them, until ctx ends.
func (p *Cache) Persist(ctx context.Context, nc *nats.Conn) {
	confirm := tick.Every(ctx, confirmInterval)
	defer p.store.Close()
	for {
		select {
		case <-ctx.Done():
			p.saveConfirmation()
			return
		case <-confirm:
			p.saveConfirmation()
		case <-p.unwritten:
			p.write()
			p.applied.wake()
			p.Announce(nc, access.Revisions{})
		}
	}
}

// write brings the disk up to the index, with the journal or a snapshot.
func (p *Cache) write() {
	p.mu.Lock()
	records, renewed, due, saved := p.waiting, p.renewed, p.due, p.saved
	p.waiting = nil
	p.mu.Unlock()
	switch {
	case due:
		age, now := p.Age(), time.Now()
		p.save()
		p.noteAge(age, now) // without it, a restart would find the new snapshot too old to use
	case saved && len(records) > 0:
		p.appendJournal(records, renewed)
	}
}

func (p *Cache) appendJournal(records []access.Record, renewed uint64) {
	kept := records
	if mutant.Planted == mutant.DiskKeepsDisabled {
		kept = slices.DeleteFunc(slices.Clone(records), func(r access.Record) bool {
			return bytes.Contains(r.Value, []byte(`"disabled":true`))
		})
	}
	err := p.store.Append(kept)
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil:
		p.saved, p.waiting = false, nil
		p.log.Error("a change of users is applied but not on this node's disk", "error", err)
	case p.renewed == renewed:
		for _, r := range records {
			p.ondisk[r.Bucket] = max(p.ondisk[r.Bucket], r.Revision)
		}
		if p.store.WantsSave(p.index) {
			p.due = true
			p.signal()
		}
	}
}

// save writes a snapshot. Changes meanwhile wait for its journal, even if the snapshot has them.
func (p *Cache) save() {
	p.mu.Lock()
	p.due, p.saving, p.waiting, p.tried = false, true, nil, time.Now()
	revisions, _ := p.index.Revisions()
	lineage, renewed := p.lineage, p.renewed
	p.mu.Unlock()
	err := p.store.Save(p.index, lineage)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saving, p.saved = false, err == nil && p.renewed == renewed
	if p.saved {
		p.ondisk = revisions
	} else {
		p.waiting = nil // the next snapshot will include them
	}
	if err != nil {
		p.log.Error("cannot write the users to disk: after a restart without quorum this node will not know them",
			"error", err)
	}
}

// setLineage records which stream the bucket is.
func (p *Cache) setLineage(b access.Bucket, created string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lineage[b] = created
}

func (p *Cache) lineageOf(b access.Bucket) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lineage[b]
}

// caughtUp records that the bucket had nothing newer than the index at that time. Once that holds
// for all buckets, the index is saved.
func (p *Cache) caughtUp(b access.Bucket, at time.Time) {
	p.confirmed[b].Store(&at)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.synced[b] = true
	p.complete.CompareAndSwap(false, p.allSynced())
	if p.saved || p.saving || !p.allSynced() || time.Since(p.tried) < saveRetry {
		return
	}
	p.due = true
	p.signal()
}

func (p *Cache) isSynced(b access.Bucket) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.synced[b]
}

func (p *Cache) allSynced() bool {
	for _, s := range p.synced {
		if !s {
			return false
		}
	}
	return true
}

// Loaded reports whether every bucket was read to its end since the process started.
func (p *Cache) Loaded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.allSynced()
}

// OnDisk returns the revisions that are in force and on disk.
func (p *Cache) OnDisk() access.Revisions {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.saved {
		return access.Revisions{}
	}
	return p.ondisk
}

// enact puts changes in force on open connections.
//
// A user who may read less of a stream is disconnected, also if it has just logged in with the new
// permissions: new connections wait until the old consumers are gone.
func (p *Cache) enact(effects []access.Effect) {
	if len(effects) == 0 {
		return
	}
	if p.enforce {
		p.revoked.add(effects)
		p.revoked.doubt(p.index.ConsumedBy(effects))
	}
	readers := slices.DeleteFunc(slices.Clone(effects), func(e access.Effect) bool { return len(e.Streams) == 0 })
	for cid := range p.sessions.concerned(readers, p.index.IsMember) {
		p.disconnect(cid)
	}
	p.update(p.sessions.concerned(effects, p.index.IsMember))
}

// update gives connections the present rights of their users. It closes those of users who may not
// log in any more, or who became administrators or ceased to be: their inboxes differ. It also closes
// those of leaf nodes, which connect again, and of accounts that a binding has displaced.
func (p *Cache) update(concerned map[uint64]session) {
	for cid, s := range concerned {
		login, err := p.index.Login(s.key)
		now := p.rightsOf(s.key, login)
		switch {
		case p.displaced(s):
		case err == nil && now == s.rights || mutant.Planted == mutant.RightsAtLoginOnly:
			continue
		case err == nil && now.name == s.name && login.Admin == (s.role == access.RoleAdmin) && !s.client.leaf:
			if err = s.client.change(p.grantOf(s.key, login)); err == nil {
				p.sessions.put(cid, session{now, s.client})
				continue
			}
			p.log.Error("disconnect a user whose rights cannot be changed", "user", s.name, "error", err)
		}
		p.disconnect(cid)
	}
}

func (p *Cache) disconnect(cid uint64) {
	if mutant.Planted == mutant.RightsAtLoginOnly {
		return
	}
	p.sessions.remove(cid)
	if c := p.connections.Load(); c != nil {
		p.kicked.Add(1)
		(*c).Close(cid)
	}
}

// login returns what the owner of a key may do now.
func (p *Cache) login(key string) (access.Login, error) {
	if err := p.usable(); err != nil {
		return access.Login{}, err
	}
	return p.index.Login(key)
}

// unsure reports whether this node cannot tell who may log in: its copy of the users is missing or too old.
func (p *Cache) unsure() bool { return p.usable() != nil }

// usable returns why the index must not decide about a user.
func (p *Cache) usable() error {
	switch {
	case !p.complete.Load():
		return ErrNotLoaded
	case p.Stale():
		return errStale
	}
	return nil
}

// caller returns who the owner of a key is to the control API. It is cheaper than login.
func (p *Cache) caller(key string) (name, control string, err error) {
	if err := p.usable(); err != nil {
		return "", "", err
	}
	return p.index.Caller(key)
}

// ErrNotLoaded means that a node cannot tell yet who a user is. Another node may.
var ErrNotLoaded = errors.New("this node has not read all users yet")

// errStale is an ErrNotLoaded, because another node may know better in this case too.
var errStale = fmt.Errorf("%w: its cache is older than --auth-max-staleness", ErrNotLoaded)

func (p *Cache) rightsOf(key string, l access.Login) rights {
	return rights{key: key, name: l.Name, role: l.Role, fingerprint: l.Fingerprint, site: l.Site,
		limits: l.RoleLimits.Within(p.limits)}
}

// grantOf returns what a user's connection may do.
func (p *Cache) grantOf(key string, login access.Login) grant {
	g := unenforced(login.Admin)
	if p.enforce {
		g = enforced(streams.AccountBus, login.Permissions, login.Name)
		g.rules.Catalog = deniedCatalog{&p.catalog, login.Permissions.SubscribeDeny}
		filterStreamLists(&g.rules, login.Permissions, &p.catalog)
		if !login.Admin {
			g.rules.Denied, g.rules.Owner = login.Permissions.SubscribeDeny, login.Name
			g.rules.Wait = func() { p.revoked.await(login.Name, login.Role) }
			g.rules.Withheld = func() func(string) bool { return p.withheldStreams(login.Name, login.Role) }
		}
	}
	g.rights = p.rightsOf(key, login)
	return g
}

// Age returns the time since the index was last known to be current, or health.Never.
func (p *Cache) Age() time.Duration {
	oldest := time.Duration(0)
	for i := range p.confirmed {
		t := p.confirmed[i].Load()
		if t == nil {
			return p.notedAge()
		}
		oldest = max(oldest, time.Since(*t))
	}
	return oldest
}

func (p *Cache) notedAge() time.Duration {
	age := time.Since(p.noted)
	switch {
	case p.noted.IsZero(), age < -clockTolerance:
		return health.Never
	}
	return max(age, 0)
}

// Stale reports whether the index is too old to let users in.
func (p *Cache) Stale() bool {
	age := p.Age()
	return p.maxStale > 0 && (age < 0 || age > p.maxStale)
}

// Refresh announces what is applied, hears the other nodes, disconnects users who have expired and
// drops closed connections, until ctx ends.
func (p *Cache) Refresh(ctx context.Context, nc *nats.Conn) error {
	sub, err := nc.Subscribe(subjectApplied, func(m *nats.Msg) { p.applied.onAnnouncement(p.node, m.Data) })
	if err != nil {
		return fmt.Errorf("listen for applied revisions: %w", err)
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	asked, err := p.revoked.deletions.listen(nc, p.node)
	if err != nil {
		return fmt.Errorf("listen for questions about deleted consumers: %w", err)
	}
	defer asked.Unsubscribe() //nolint:errcheck // the connection is about to close
	announce, sweep := tick.Every(ctx, announceInterval), tick.Every(ctx, sweepInterval)
	p.Announce(nc, access.Revisions{})
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-announce:
			p.expire()
			p.moveClientsIfStale()
			p.Announce(nc, access.Revisions{})
		case <-sweep:
			p.dropClosed(p.sessions.list())
		}
	}
}

// expire disconnects users who have expired.
func (p *Cache) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enact(p.index.Expire(time.Now()))
}

// isOpen reports whether the server still has a connection.
func (p *Cache) isOpen(cid uint64) bool {
	c := p.connections.Load()
	return c == nil || (*c).Open(cid)
}

func (p *Cache) dropClosed(sessions map[uint64]session) {
	for cid := range sessions {
		if !p.isOpen(cid) {
			p.sessions.remove(cid)
		}
	}
}

// saveConfirmation writes to disk how fresh the index is, after the index itself.
func (p *Cache) saveConfirmation() {
	age, now := p.Age(), time.Now()
	p.write()
	p.noteAge(age, now)
}

// noteAge writes to disk that the index had this age at that time, which must precede the last write of the index.
func (p *Cache) noteAge(age time.Duration, at time.Time) {
	p.mu.Lock()
	saved := p.saved
	p.mu.Unlock()
	if !saved || age < 0 {
		return
	}
	if err := p.store.Confirm(at.Add(-age)); err != nil {
		p.log.Warn("write how fresh the users are", "error", err)
	}
}

// WaitApplied waits until this node has applied a revision.
func (p *Cache) WaitApplied(ctx context.Context, b access.Bucket, revision uint64) error {
	for {
		r, changed := p.index.Revisions()
		if r[b] >= revision {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.New("this node does not follow the bucket at the moment")
		case <-changed:
		}
	}
}
