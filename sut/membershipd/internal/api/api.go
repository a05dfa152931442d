// Package api serves the control API on a node.
//
// Users, roles, rooms and members are stored in KV buckets. A handler validates a change against the node's in-memory
// index of those buckets, and writes it with optimistic concurrency control: the write fails if another write came in
// between, and the change is then planned again. Every change is afterwards copied to the audit trail.
package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"
	"github.com/nats-io/nuid"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

const (
	serviceName    = "unibus"
	serviceVersion = "1.0.0"
	requestTimeout = 2 * time.Second // for a whole request
	listReaders    = 16

	// JetStream refuses a conditional write while another write to the same setting is in progress.
	// That is neither a conflict nor an outage, and ends within milliseconds.
	busyWait = 3 * time.Millisecond

	writesPerKey    = 2 // writes to one setting that a node works on at once
	maxSettingName  = 128
	maxSettingValue = 32 << 10

	// requestInfo is the header in which the embedded server names the caller. It overwrites what
	// the caller sent.
	requestInfo = "Nats-Request-Info"
)

// Headers of a stored change. They are written with it, so the audit trail can be made from the
// bucket later.
const (
	headerWho  = "Unibus-Who"
	headerWhat = "Unibus-What"
	headerNode = "Unibus-Node"
	headerID   = "Unibus-Id" // of one write of a setting, or one change
	headerUser = "Unibus-User"
)

var settingName = regexp.MustCompile(`^[A-Za-z0-9_=/-]+(\.[A-Za-z0-9_=/-]+)*$`)

// Server answers the control API on this node.
type Server struct {
	js         streams.Client
	sys        streams.Client // in account SYS
	log        *slog.Logger
	node       string
	size       func() int
	identities users.Identities
	users      *users.Cache
	writing    [access.NumBuckets]chan struct{} // held while this node writes to the bucket
	health     func() health.Snapshot
	status     func() health.Status
	target     *streams.ReplicaTarget
	scaled     func(n int) // called with a new cluster-wide number of replicas
	changed    func()      // called after a change, for the audit trail
	count      func(endpoint, code string, took time.Duration)
	resolver   resolver
	slots      *requestSlots
	trail      *Trail
	keys       keySlots // by setting
	fills      fills
	takeDisk   func(bytes int, isNew bool) error
}

// Config holds what the API needs of its node.
type Config struct {
	Node        string
	ClusterSize func() int
	JS          streams.Client
	Sys         streams.Client // in account SYS
	Log         *slog.Logger
	Users       *users.Cache
	Identities  users.Identities
	Trail       *Trail
	Replicas    *streams.ReplicaTarget
	Scale       func(replicas int) // called after a new cluster-wide number of replicas was stored
	Health      func() health.Snapshot
	Status      func() health.Status
	Count       func(endpoint, code string, took time.Duration)
	TakeDisk    func(bytes int, isNew bool) error // fails if the disks have no room for a record; may be nil
	// Resolve declares one copy of a stream right. It calls record before that takes effect. nil refuses.
	Resolve func(ctx context.Context, req control.ResolveRequest, record func() error) error
}

// New returns a Server for this node.
func New(c Config) *Server {
	a := &Server{
		js: c.JS, sys: c.Sys, log: c.Log, node: c.Node, size: c.ClusterSize, identities: c.Identities, users: c.Users,
		health: c.Health, status: c.Status,
		target: c.Replicas, scaled: c.Scale, changed: c.Trail.ask, count: c.Count, trail: c.Trail,
		slots: newRequestSlots(c.Node), takeDisk: c.TakeDisk, resolver: c.Resolve,
	}
	for b := range a.writing {
		a.writing[b] = make(chan struct{}, 1)
	}
	return a
}

// MaxClusterSize follows from the history of settings: it has room for the writes that all nodes
// may have in progress, and one more (see waitForSettingRecords).
const MaxClusterSize = 7

type handler func(ctx context.Context, who caller, data []byte) (any, error)

// caller is who sent a request, with the rights of this moment.
type caller struct {
	key     string // public key
	name    string // "" for a key without a record
	control string // access.ControlNone, ControlRead or ControlWrite
	need    need   // rights that the request requires
	own     bool   // this node itself, whose rights cannot be revoked
	change  string // id of the change that it makes, in all attempts; see [attempt.matches]
}

func (c caller) headers(what, node string) nats.Header {
	h := nats.Header{headerWho: {c.key}, headerWhat: {what}, headerNode: {node}}
	if c.name != "" {
		h.Set(headerUser, c.name)
	}
	return h
}

// need is the right that an endpoint requires. Some endpoints check more.
type need int

const (
	needNothing need = iota // any known key
	needRead
	needWrite
)

func (c caller) may(n need) bool {
	switch n {
	case needNothing:
		return true
	case needRead:
		return c.control == access.ControlRead || c.control == access.ControlWrite
	}
	return c.control == access.ControlWrite
}

type endpoint struct {
	subject string
	need    need
	handle  handler
}

func (a *Server) endpoints() []endpoint {
	return append([]endpoint{
		{control.SubjectSettingsPut, needWrite, a.put},
		{control.SubjectSettingsGet, needRead, a.get},
		{control.SubjectSettingsList, needRead, a.list},
		{control.SubjectScale, needWrite, a.scale},
		{control.SubjectNodesRemove, needWrite, a.removeNode},
		{control.SubjectResolve, needWrite, a.resolve},
		{control.SubjectStatus, needNothing, a.showStatus},
		{control.SubjectAudit, needRead, a.auditList},
	}, a.userEndpoints()...)
}

// Serve answers requests until stop, which waits for those in progress.
func (a *Server) Serve(ctx context.Context) (stop func() error, err error) {
	svc, err := a.register(ctx)
	if err != nil {
		return nil, err
	}
	return func() error {
		err := svc.Stop()
		a.finish(ctx)
		return errors.Join(err, a.js.NC.Flush())
	}, nil
}

// register creates an endpoint for every call.
func (a *Server) register(ctx context.Context) (micro.Service, error) {
	svc, err := micro.AddService(a.js.NC, micro.Config{
		Name: serviceName, Version: serviceVersion, QueueGroup: serviceName, Description: "unibus control API",
		Metadata: map[string]string{"node": a.node},
	})
	if err != nil {
		return nil, fmt.Errorf("register the control API: %w", err)
	}
	for _, e := range a.endpoints() {
		name := strings.ReplaceAll(strings.TrimPrefix(e.subject, "unibus.v1."), ".", "-")
		h := micro.HandlerFunc(func(r micro.Request) { a.dispatch(ctx, r, name, e) })
		err := svc.AddEndpoint(name, h, micro.WithEndpointSubject(e.subject))
		if err == nil {
			err = svc.AddEndpoint(name+"-at-"+a.node, h, micro.WithEndpointSubject(control.At(e.subject, a.node)),
				micro.WithEndpointQueueGroupDisabled())
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("register %s: %w", e.subject, err), svc.Stop())
		}
	}
	return svc, nil
}

// dispatch answers each request in a goroutine, because one that waits for a quorum must not block
// the others. It identifies the caller first, from memory, to choose whose slot the request takes.
func (a *Server) dispatch(ctx context.Context, r micro.Request, name string, e endpoint) {
	start := time.Now()
	who, err := a.authorized(nats.Header(r.Headers()), e.need)
	var leave func()
	if err == nil {
		leave, err = a.slots.take(who)
	}
	if err != nil {
		a.answer(r, name, start, nil, err)
		return
	}
	go func() {
		defer leave()
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		resp, err := e.handle(ctx, who, r.Data())
		a.answer(r, name, start, resp, err)
	}()
}

// authorized checks every call. The permissions of the connection are only the first line.
func (a *Server) authorized(h nats.Header, n need) (caller, error) {
	key, err := callerKey(h)
	if err != nil {
		return caller{}, control.Errorf(control.Denied, "unknown caller: %v", err)
	}
	return a.reauthorize(caller{key: key, need: n})
}

func (a *Server) showStatus(_ context.Context, who caller, _ []byte) (any, error) {
	if !who.may(needRead) {
		return a.status().WithoutNames(), nil
	}
	return a.status(), nil
}

// reauthorize looks up the caller's present rights. A request can wait for others or lose races, so
// each new decision checks the rights again.
func (a *Server) reauthorize(who caller) (caller, error) {
	if who.own {
		return who, nil
	}
	known, err := a.identities.Identify(who.key)
	if errors.Is(err, users.ErrNotLoaded) {
		return caller{}, control.Errorf(control.Unavailable, "%v; try again", err)
	}
	if err != nil {
		return caller{}, control.Errorf(control.Denied, "unknown caller: %v", err)
	}
	now := caller{key: who.key, name: known.Name, control: known.Control, need: who.need, change: who.change}
	if !now.may(now.need) {
		return caller{}, control.Errorf(control.Denied, "this key may not do that")
	}
	return now, nil
}

// callerKey reads the caller's key from the header that the embedded server added.
func callerKey(h nats.Header) (string, error) {
	var values []string
	for k, v := range h {
		if strings.EqualFold(k, requestInfo) {
			values = append(values, v...)
		}
	}
	if len(values) != 1 {
		return "", fmt.Errorf("the request names %d callers", len(values))
	}
	var info struct {
		Account string `json:"acc"`
		User    string `json:"user"`
		Kind    string `json:"kind"`
	}
	if err := json.Unmarshal([]byte(values[0]), &info); err != nil {
		return "", fmt.Errorf("decode the caller: %w", err)
	}
	if info.Account != streams.AccountBus || info.User == "" || info.Kind != "Client" {
		return "", errors.New("the request does not come from a user's connection")
	}
	return info.User, nil
}

// answer publishes the reply. The micro package's responders only work until the handler returns.
func (a *Server) answer(r micro.Request, name string, start time.Time, resp any, err error) {
	code := "ok"
	msg := &nats.Msg{Subject: r.Reply(), Header: nats.Header{}}
	if err == nil {
		msg.Data, err = json.Marshal(resp)
	}
	if err != nil {
		var e *control.Error
		if !errors.As(err, &e) {
			e = control.Errorf(control.Unknown, "%v", err)
		}
		code = string(e.Code)
		msg.Header.Set(micro.ErrorCodeHeader, code)
		msg.Header.Set(micro.ErrorHeader, oneLine(e.Message))
	}
	a.count(name, code, time.Since(start))
	if msg.Subject == "" {
		return // the caller wants no reply
	}
	if err := a.js.NC.PublishMsg(msg); err != nil {
		a.log.Warn("answer a request", "endpoint", name, "error", err)
	}
}

// finish waits until all accepted requests are answered. Later ones are refused.
func (a *Server) finish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a.slots.fill(ctx.Done())
}

// oneLine makes a message fit into a header.
func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// decode refuses unknown fields. A misspelt or newer field could be the condition of a write.
func decode(data []byte, into any) error {
	if err := access.Decode(data, into); err != nil {
		return control.Errorf(control.Invalid, "the request is not valid JSON for this call: %v", err)
	}
	return nil
}

func checkSettingName(name string) error {
	if len(name) > maxSettingName || !settingName.MatchString(name) {
		return control.Errorf(control.Invalid, "invalid name %q: want letters, digits and -_=/ in parts joined by "+
			"dots, at most %d", name, maxSettingName)
	}
	return nil
}

func (a *Server) put(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.PutRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := checkSettingName(req.Name); err != nil {
		return nil, err
	}
	if strings.HasPrefix(req.Name, control.ReservedPrefix) && req.Name != control.SettingBackup {
		return nil, control.Errorf(control.Invalid, "names that begin with %q are reserved", control.ReservedPrefix)
	}
	if len(req.Value) > maxSettingValue {
		return nil, control.Errorf(control.Invalid, "the value has %d bytes, and %d is the limit", len(req.Value),
			maxSettingValue)
	}
	var expect *streams.Expect
	if req.Expect != nil && mutant.Planted != mutant.CASIgnored {
		expect = &streams.Expect{Seq: *req.Expect}
	}
	if err := a.checkSpace(streams.BucketSettings, streams.NewMsg(streams.KeySubject(streams.BucketSettings, req.Name),
		who.headers("settings.put", a.node), []byte(req.Value), nil), fillLimitToAdd); err != nil {
		return nil, err
	}
	rev, err := a.write(ctx, who, "settings.put", req.Name, req.Value, expect)
	if err != nil {
		return nil, err
	}
	return control.PutResponse{Revision: rev}, nil
}

// write stores a setting once. Its error says whether the write may have happened.
func (a *Server) write(ctx context.Context, who caller, what, name, value string,
	expect *streams.Expect) (uint64, error) {
	if why := a.settingsDown(); why != "" {
		return 0, control.Errorf(control.Unavailable, "%s", why)
	}
	id := nuid.Next()
	if mutant.Planted == mutant.AcksBeforeMajority && expect == nil {
		info, err := a.js.StreamInfo(ctx, streams.BucketStream(streams.BucketSettings))
		return info.State.LastSeq + 1, errors.Join(err, a.js.NC.PublishMsg(
			streams.NewMsg(streams.KeySubject(streams.BucketSettings, name), who.headers(what, a.node), []byte(value),
				nil)))
	}
	leave, err := a.waitForSettingRecords(ctx, name)
	if err != nil {
		return 0, err
	}
	defer leave()
	if who, err = a.reauthorize(who); err != nil { // the request may have waited
		return 0, err
	}
	header := who.headers(what, a.node)
	header.Set(headerID, id)
	again := func() bool { _, err := a.reauthorize(who); return err == nil }
	seq, err := a.publishWhenIdle(ctx, streams.KeySubject(streams.BucketSettings, name), header, []byte(value), expect,
		again)
	if streams.HasCode(err, streams.CodeWrongSequence) {
		seq, err = a.resolveRefusal(ctx, name, id, expect.Seq)
	}
	if isFull(err) {
		seq, err = a.settingRefusedFull(ctx, name, id)
	}
	var typed *control.Error
	switch {
	case err == nil:
		a.changed()
		return seq, nil
	case errors.As(err, &typed):
		return 0, err
	case streams.HasCode(err, streams.CodeInProcess):
		return 0, control.Errorf(control.Unknown, "other writes to %q were in progress; this one may have been done",
			name)
	case streams.NotSent(err):
		return 0, control.Errorf(control.Unavailable, "the settings have no leader")
	case errors.Is(err, context.DeadlineExceeded):
		return 0, control.Errorf(control.Unknown, "no majority confirmed the write within %s; it may still take effect",
			requestTimeout)
	}
	return 0, control.Errorf(control.Unknown, "the write was not confirmed: %v", err)
}

// waitForSettingRecords waits until the history of a setting has room for one more revision, so
// that none is lost before it is in the audit trail. Settings can be written without a condition,
// so the history also needs room for the writes that other nodes have in progress.
func (a *Server) waitForSettingRecords(ctx context.Context, name string) (leave func(), err error) {
	leave, ok := a.keys.enter(ctx, name)
	if !ok {
		return nil, control.Errorf(control.Unavailable, "too many other writes to %q", name)
	}
	if err := a.trail.waitForRecords(ctx, streams.BucketSettings, name,
		streams.History(streams.BucketSettings)-a.size()*writesPerKey); err != nil {
		leave()
		if _, typed := errors.AsType[*control.Error](err); typed {
			return nil, err
		}
		return nil, unreadable(err)
	}
	return leave, nil
}

// resolveRefusal finds out what became of a refused conditional write. A deposed leader can refuse
// a request that the real leader accepts. So resolveRefusal first makes a read that a quorum
// confirms. After that the write is either among the revisions, by its id, or it was not done.
func (a *Server) resolveRefusal(ctx context.Context, name, id string, expected uint64) (uint64, error) {
	now, err := a.read(ctx, name)
	if err != nil {
		return 0, control.Errorf(control.Unknown, "a leader without a quorum refused the write; it may have been done")
	}
	for after := expected; after < now.Seq; {
		m, err := a.js.Next(ctx, streams.BucketStream(streams.BucketSettings), after+1,
			streams.KeySubject(streams.BucketSettings, name))
		if err != nil {
			return 0, control.Errorf(control.Unknown, "the write was refused, and later revisions cannot be read: %v",
				err)
		}
		if m.Header.Get(headerID) == id {
			return m.Seq, nil
		}
		if m.Seq == 0 {
			break
		}
		after = m.Seq
	}
	if now.Seq == expected {
		return 0, control.Errorf(control.Unavailable, "a former leader refused the write; it was not done")
	}
	return 0, control.Errorf(control.Conflict, "the setting %q does not have the expected revision %d", name, expected)
}

// publishWhenIdle repeats a conditional write while JetStream reports another one in progress,
// which it does before it stores anything. again is asked before each repetition.
func (a *Server) publishWhenIdle(ctx context.Context, subject string, h nats.Header, data []byte,
	expect *streams.Expect, again func() bool) (uint64, error) {
	for {
		seq, err := a.js.Publish(ctx, subject, h, data, expect)
		if !streams.HasCode(err, streams.CodeInProcess) || !await.Sleep(ctx, busyWait/2+rand.N(busyWait)) || !again() {
			return seq, err
		}
	}
}

// always allows repetitions of reads.
func always() bool { return true }

// settingsDown returns why settings cannot be written, if this node knows it in advance.
func (a *Server) settingsDown() string { return a.bucketDown(streams.BucketSettings, "settings") }

func (a *Server) bucketDown(bucket, word string) string {
	s := a.health()
	if s.At.IsZero() || !s.Facts.Internal {
		return "the node is starting"
	}
	if s.Quorum.Have < s.Quorum.Need {
		return fmt.Sprintf("no quorum: %d of %d nodes, need %d", s.Quorum.Have, s.Facts.ClusterSize, s.Quorum.Need)
	}
	for _, b := range s.Facts.Buckets {
		if b.Name == bucket && b.Local && b.Replicas > 1 && b.Group.Leader == "" {
			return "the " + word + " have no leader"
		}
	}
	return ""
}

func (a *Server) get(ctx context.Context, _ caller, data []byte) (any, error) {
	var req control.GetRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := checkSettingName(req.Name); err != nil {
		return nil, err
	}
	m, err := a.read(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	if m.Seq == 0 {
		return nil, control.Errorf(control.NotFound, "there is no setting %q", req.Name)
	}
	return control.Setting{Name: req.Name, Value: string(m.Data), Revision: m.Seq}, nil
}

// read is linearizable. A deposed leader answers reads for seconds after an election. So read
// confirms the answer with a write to the same Raft group, which succeeds only if the setting still
// has that revision.
func (a *Server) read(ctx context.Context, name string) (streams.Stored, error) {
	if why := a.settingsDown(); why != "" {
		return streams.Stored{}, control.Errorf(control.Unavailable, "%s", why)
	}
	subject := streams.KeySubject(streams.BucketSettings, name)
	for {
		m, err := a.js.Last(ctx, streams.BucketStream(streams.BucketSettings), subject)
		if err != nil {
			return streams.Stored{}, unreadable(err)
		}
		_, err = a.publishWhenIdle(ctx, streams.FenceSettings, nil, []byte(a.node),
			&streams.Expect{Seq: m.Seq, Subject: subject}, always)
		if err == nil {
			return m, nil
		}
		if !streams.HasCode(err, streams.CodeWrongSequence) || ctx.Err() != nil {
			return streams.Stored{}, unreadable(err)
		}
		if !await.Sleep(ctx, busyWait/2+rand.N(busyWait)) {
			return streams.Stored{}, unreadable(ctx.Err())
		}
	}
}

// unreadable is the error of a failed read, which has no effect.
func unreadable(err error) error {
	switch {
	case streams.NotSent(err):
		return control.Errorf(control.Unavailable, "the settings have no leader")
	case errors.Is(err, context.DeadlineExceeded):
		return control.Errorf(control.Unavailable, "no majority confirmed the read within %s", requestTimeout)
	}
	return control.Errorf(control.Unavailable, "the settings cannot be read: %v", err)
}

// list reads every setting from the stream's leader. Each one is current, but they are not from one
// moment.
func (a *Server) list(ctx context.Context, _ caller, data []byte) (any, error) {
	req, err := parsePageRequest(data)
	if err != nil {
		return nil, err
	}
	if why := a.settingsDown(); why != "" {
		return nil, control.Errorf(control.Unavailable, "%s", why)
	}
	if _, err := a.js.Publish(ctx, streams.FenceSettings, nil, []byte(a.node), nil); err != nil {
		return nil, unreadable(err) // a leader without a quorum must not answer
	}
	prefix := streams.KeySubject(streams.BucketSettings, "")
	subjects, err := a.js.Subjects(ctx, streams.BucketStream(streams.BucketSettings),
		streams.KeySubject(streams.BucketSettings, ">"))
	if err != nil {
		return nil, unreadable(err)
	}
	sort.Strings(subjects)
	subjects = slices.DeleteFunc(subjects, func(s string) bool { return strings.TrimPrefix(s, prefix) <= req.After })
	var settings []control.Setting
	for part := range slices.Chunk(subjects, listReaders) {
		read, err := a.readSettings(ctx, part, prefix)
		if err != nil {
			return nil, unreadable(err)
		}
		settings = append(settings, read...)
		shown, next := paginate(slices.Values(settings), func(s control.Setting) string { return s.Name }, req)
		if next != "" {
			return control.ListResponse{Settings: shown, Next: next}, nil
		}
	}
	return control.ListResponse{Settings: settings}, nil
}

func (a *Server) readSettings(ctx context.Context, subjects []string, prefix string) ([]control.Setting, error) {
	settings := make([]control.Setting, len(subjects))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(listReaders)
	for i, s := range subjects {
		g.Go(func() error {
			m, err := a.js.Last(ctx, streams.BucketStream(streams.BucketSettings), s)
			settings[i] = control.Setting{Name: strings.TrimPrefix(s, prefix), Value: string(m.Data), Revision: m.Seq}
			return err
		})
	}
	return settings, g.Wait()
}

// scale stores the number of replicas. The bootstrap loop adds them.
func (a *Server) scale(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.ScaleRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if size := a.size(); !slices.Contains([]int{1, 3, 5}, req.Replicas) || req.Replicas > size {
		return nil, control.Errorf(control.Invalid, "%s: want 1, 3 or 5, and at most the %s of the "+
			"cluster", english.Plural(req.Replicas, "replica", ""), english.Plural(size, "node", ""))
	}
	m, err := a.read(ctx, control.SettingReplicas)
	if err != nil {
		return nil, err
	}
	recorded := 0
	if m.Seq > 0 {
		if recorded, err = strconv.Atoi(string(m.Data)); err != nil {
			return nil, control.Errorf(control.Invalid, "the setting %s is %q, which is not a number",
				control.SettingReplicas, m.Data)
		}
	}
	if now := max(recorded, a.target.Get()); req.Replicas < now {
		return nil, control.Errorf(control.Invalid, "the buckets have %d replicas, and they are never scaled down", now)
	}
	if req.Replicas != recorded {
		if _, err := a.write(ctx, who, "cluster.scale", control.SettingReplicas, strconv.Itoa(req.Replicas),
			&streams.Expect{Seq: m.Seq}); err != nil {
			return nil, err
		}
	}
	a.scaled(req.Replicas)
	return control.ScaleRequest{Replicas: req.Replicas}, nil
}
