package access

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	roundPause  = 20 * time.Millisecond
	roundWait   = 500 * time.Millisecond // for a slow call; the other clients then go on without it
	firstRounds = 25                     // in Setup: most calls about no records are refused
	// maxUnanswered changes end the use of a set of records. Each one can double the checker's work.
	maxUnanswered = 4
)

// Calls are administrators at all nodes who call the control API at random. They share a few names and
// keys, so that many calls conflict. [check.ControlAPI] judges the answers.
//
// In each round some of them call at the same time. All changes in flight are about one kind of record.
type Calls struct {
	workload.Group

	sets []*recordSet // the last one is in use

	mu       sync.Mutex
	inFlight map[*workload.Client]history.ControlCall
	wg       sync.WaitGroup
}

// A recordSet is the records whose names have one prefix.
type recordSet struct {
	prefix     string
	keys       []string
	roles      []string          // that users may get
	revisions  map[string]uint64 // by name, as last seen
	unanswered int
}

var _ workload.Workload = (*Calls)(nil)

// Name implements Workload.
func (w *Calls) Name() string { return "random calls of the control API" }

// Setup implements Workload. Set up other workloads that add administrators first.
func (w *Calls) Setup(ctx context.Context, e *workload.Env) error {
	w.inFlight = map[*workload.Client]history.ControlCall{}
	first, err := newRecordSet("api0-")
	if err != nil {
		return err
	}
	var admins history.ControlRecord
	if err := e.Control(ctx, "roles.show", history.ControlRequest{Name: history.RoleAdmin}, &admins); err != nil {
		return fmt.Errorf("count the administrators: %w", err)
	}
	if admins.Users == 0 { // otherwise the model cannot know who is the last one
		first.roles = append(first.roles, history.RoleAdmin, history.RoleAdmin)
	}
	w.sets = []*recordSet{first}
	err = w.Connect(ctx, e, "caller", len(e.Cluster.Nodes()))
	for i := 0; i < firstRounds && err == nil; i++ {
		err = w.round(ctx)
	}
	return err
}

// Run implements Workload.
func (w *Calls) Run(ctx context.Context, e *workload.Env) (err error) {
	defer w.wg.Wait()
	for err == nil && await.Sleep(ctx, e.Pause(roundPause)) {
		err = w.round(ctx)
	}
	return err
}

// Drain implements Workload: it reads every record, at one node after the other.
func (w *Calls) Drain(ctx context.Context, _ *workload.Env) error {
	for _, s := range w.sets {
		for _, kind := range []string{history.ControlUsers, history.ControlRoles, history.ControlRooms} {
			for i, name := range s.names(kind) {
				call := history.ControlCall{Method: kind + ".show", Request: history.ControlRequest{Name: name}}
				w.call(ctx, w.Members[i%len(w.Members)], s, call)
			}
		}
	}
	return nil
}

// round lets some of the idle clients call. The choices do not come from the seed of the run, so that
// the branches of a simulated run differ.
func (w *Calls) round(ctx context.Context) error {
	done, err := w.start(ctx)
	if err == nil {
		await.AtMost(roundWait, done.Wait)
	}
	return err
}

func (w *Calls) start(ctx context.Context) (*sync.WaitGroup, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sets[len(w.sets)-1].unanswered >= maxUnanswered {
		s, err := newRecordSet(fmt.Sprintf("api%d-", len(w.sets)))
		if err != nil {
			return nil, err
		}
		w.sets = append(w.sets, s)
	}
	s, kind := w.sets[len(w.sets)-1], pick(kindsOfRecords...)
	for _, call := range w.inFlight {
		if !call.Reads() {
			kind = call.Kind()
		}
	}
	done, first := &sync.WaitGroup{}, history.ControlCall{}
	for _, i := range rand.Perm(len(w.Members))[:1+rand.IntN(len(w.Members))] {
		c := w.Members[i]
		if _, busy := w.inFlight[c]; busy {
			continue
		}
		call := s.draw(kind)
		if first.Method == "" {
			first = call
		} else if rand.IntN(3) == 0 { // a race for one record
			call = history.ControlCall{Method: first.Method, Request: s.request(first.Method, first.Request.Name)}
		}
		w.inFlight[c] = call
		done.Add(1)
		w.wg.Go(func() {
			defer done.Done()
			w.call(ctx, c, s, call)
		})
	}
	return done, nil
}

func newRecordSet(prefix string) (*recordSet, error) {
	s := &recordSet{prefix: prefix, revisions: map[string]uint64{}}
	s.roles = append(s.names(history.ControlRoles), history.RoleMember)
	for range s.names(history.ControlUsers) {
		id, err := workload.NewIdentity()
		if err != nil {
			return nil, err
		}
		s.keys = append(s.keys, id.Public())
	}
	return s, nil
}

// names are all that records of a kind can have. Two of the users look alike.
func (s *recordSet) names(kind string) (names []string) {
	for _, n := range map[string][]string{history.ControlUsers: {"ann", "bob", "b0b", "eve"},
		history.ControlRoles: {"clerk", "trader"}, history.ControlRooms: {"desk", "floor"}}[kind] {
		names = append(names, s.prefix+n)
	}
	return names
}

// Entries are repeated to make them more likely.
var (
	kindsOfRecords = []string{history.ControlUsers, history.ControlUsers, history.ControlUsers, history.ControlRoles,
		history.ControlRooms, history.ControlMembers, history.ControlMembers}
	changeMethods = map[string][]string{
		history.ControlUsers: {"users.add", "users.add", "users.import", "users.import", "users.disable", "users.enable",
			"users.delete", "users.rotate", "users.setrole", "users.setexpiry"},
		history.ControlRoles:   {"roles.put", "roles.put", "roles.delete"},
		history.ControlRooms:   {"rooms.create", "rooms.create", "rooms.update", "rooms.update", "rooms.delete"},
		history.ControlMembers: {"rooms.grant", "rooms.grant", "rooms.revoke"},
	}
	readMethods = []string{"users.show", "users.list", "roles.show", "roles.list", "rooms.show", "rooms.show",
		"rooms.list"}
)

func pick[T any](of ...T) T { return of[rand.IntN(len(of))] }

// draw returns a change of that kind of record, or any read.
func (s *recordSet) draw(kind string) history.ControlCall {
	method := pick(changeMethods[kind]...)
	if rand.IntN(4) == 0 {
		method = pick(readMethods...)
	}
	return history.ControlCall{Method: method, Request: s.request(method, "")}
}

// request draws a request about the record with that name, or about any for "".
func (s *recordSet) request(method, name string) history.ControlRequest {
	kind, verb, _ := strings.Cut(method, ".")
	r := history.ControlRequest{Name: cmp.Or(name, pick(s.names(kind)...))}
	user, role := pick(s.names(history.ControlUsers)...), pick(s.roles...)
	subjects := []string{pick("api.a.>", "api.b.>")}
	switch verb {
	case "add", "import":
		r.Key, r.Role, r.UnlessDeleted = pick(s.keys...), role, rand.IntN(4) == 0
		if verb == "import" && rand.IntN(3) > 0 {
			r.Second = &history.ControlRequest{Name: user, Key: pick(s.keys...), Role: history.RoleMember}
		}
	case "rotate":
		r.Key = pick(s.keys...)
	case "setrole":
		r.Role = role
	case "setexpiry":
		r.Expires = pick("", "2100-01-01T00:00:00Z")
	case "put":
		r.Publish = subjects
	case "create":
		r.Owner, r.Subjects = user, subjects
	case "update":
		r.Owner, r.Subjects = pick("", user), pick(nil, subjects)
	case "grant":
		return history.ControlRequest{Room: r.Name, User: user, Level: pick("member", "observer", "owner")}
	case "revoke":
		return history.ControlRequest{Room: r.Name, User: user}
	case "list":
		return history.ControlRequest{Prefix: s.prefix, After: pick("", r.Name), Limit: rand.IntN(3)}
	}
	conditional := []string{"disable", "enable", "rotate", "setrole", "setexpiry", "put", "update"}
	if (slices.Contains(conditional, verb) || method == "users.delete") && rand.IntN(3) == 0 {
		r.Expect = new(s.revisions[r.Name])
	}
	return r
}

// call makes and records one call, which the client's own node answers.
func (w *Calls) call(ctx context.Context, c *workload.Client, s *recordSet, call history.ControlCall) {
	op := history.Op{Kind: history.Admin, Target: check.TargetAPI, Key: s.prefix, Value: check.Encode(call)}
	c.Do(ctx, &op, changeTimeout, func(ctx context.Context) (err error) {
		if call.Answer, op.Applied, err = ask(ctx, c, op.Node, call); err == nil {
			op.Value = check.Encode(call)
		}
		return err
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.inFlight, c)
	if call.Answer.Revision > 0 {
		s.revisions[call.Request.Name] = call.Answer.Revision
	}
	if op.Outcome == history.Unknown && !call.Reads() {
		s.unanswered++
	}
}

// ask returns the answer of a node, and the nodes that have confirmed a change.
func ask(ctx context.Context, c *workload.Client, node string, call history.ControlCall) (a history.ControlAnswer,
	applied string, err error) {
	method := strings.TrimSuffix(call.Method+"."+node, ".")
	switch {
	case call.Method == "users.import":
		return askImport(ctx, c, method, call.Request)
	case strings.HasSuffix(call.Method, ".show"):
		a.Records = make([]history.ControlRecord, 1)
		return a, "", c.Call(ctx, method, call.Request, &a.Records[0])
	case call.Reads():
		var page struct {
			Users, Roles, Rooms []history.ControlRecord
			Next                string
		}
		err = c.Call(ctx, method, call.Request, &page)
		return history.ControlAnswer{Records: slices.Concat(page.Users, page.Roles, page.Rooms), Next: page.Next}, "", err
	}
	var got change
	err = c.Call(ctx, method, call.Request, &got)
	return history.ControlAnswer{Changed: got.Changed, Revision: got.Revision}, strings.Join(got.Applied, ","), err
}

func askImport(ctx context.Context, c *workload.Client, method string, r history.ControlRequest) (
	a history.ControlAnswer, applied string, err error) {
	users := []history.ControlRequest{r}
	if users[0].Second = nil; r.Second != nil {
		users = append(users, *r.Second)
	}
	var got struct {
		change
		Done int
	}
	err = c.Call(ctx, method, map[string]any{"users": users}, &got)
	if a.Changed, a.Revision = got.Changed, got.Revision; r.Second != nil {
		a.Revision, a.Done = 0, got.Done
	}
	return a, strings.Join(got.Applied, ","), err
}
