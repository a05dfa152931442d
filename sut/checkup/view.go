package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
)

// view is what a user sees of its own account. Its lists come from the meta leader, so they also
// name what no running server holds.
type view struct {
	account
	api      *accountAPI
	greeting node
	streams  *listing
	err      error // why streams is not complete
	noLimits error
}

func (a *accountAPI) view(ctx context.Context) *view {
	progress(ctx, "listing the streams of an account")
	v := &view{api: a, greeting: a.conn.greeting()}
	var info struct {
		tier
		Domain string          `json:"domain"`
		Tiers  map[string]tier `json:"tiers"`
	}
	var wg sync.WaitGroup
	wg.Go(func() { v.streams, v.err = a.list(ctx, "STREAM", "") })
	wg.Go(func() { v.ID, v.Name = a.whose(ctx) })
	v.noLimits = a.call(ctx, "INFO", "", &info)
	wg.Wait()
	if v.Tiers = info.Tiers; len(v.Tiers) == 0 && v.noLimits == nil {
		v.Tiers = map[string]tier{"": info.tier}
	}
	v.Domain, v.Realm = info.Domain, cmp.Or(info.Domain, v.greeting.Cluster.Name, shortName(v.greeting.Name))
	return v
}

// whose tells the account, or nothing: before 2.10, if the user may not ask, and if the API is
// imported from another account.
func (a *accountAPI) whose(ctx context.Context) (id, name string) {
	if a.conn.api != "" && !strings.HasPrefix(a.conn.api, "$JS.") {
		return "", ""
	}
	var user struct {
		ID   string `json:"account"`
		Name string `json:"account_name"`
	}
	if m, err := a.conn.request(ctx, nats.NewMsg("$SYS.REQ.USER.INFO"), 0); err == nil {
		_, _ = openEnvelope(m, into(&user)) // then its streams tell which account it is
	}
	return user.ID, cmp.Or(user.Name, user.ID)
}

// addView adds to what the servers have told of an account, if anything.
func (s *snapshot) addView(ctx context.Context, v *view) {
	if s.Access < serversAccess {
		s.add(v.greeting)
	}
	if v.err != nil && len(v.streams.items) == 0 {
		s.addBlindView(v)
		return
	}
	s.Access = max(s.Access, accountAccess)
	infos := s.decodeStreams(v)
	a := s.accountOf(v, infos)
	if a.listed {
		return // by another of its users
	}
	if a.listed = v.err == nil; !a.listed {
		s.fail("some streams of "+a.title(), v.err)
	}
	if v.noLimits == nil {
		a.Tiers = v.Tiers
	} else if a.Tiers == nil {
		s.fail("the limits of "+a.title(), v.noLimits)
	}
	s.addStreams(v, a, infos)
	s.addConsumers(ctx, v.api, a, infos)
}

// addStreams compares the list of an account with what the servers have told.
func (s *snapshot) addStreams(v *view, a *account, infos []streamInfo) {
	s.unread.streams += max(0, v.streams.total-len(v.streams.items))
	for name, why := range v.streams.offline {
		s.Offline = append(s.Offline, offlineAsset{a.asset(name, ""), why})
	}
	s.Streams = slices.DeleteFunc(s.Streams, func(st stream) bool { // a single server may show them
		return st.owner() == a.key() && v.streams.offline[st.Config.Name] != ""
	})
	for i := range s.Streams {
		if st := &s.Streams[i]; a.listed && st.owner() == a.key() {
			_, listed := v.streams.items[st.Config.Name]
			st.unlisted = !listed
		}
	}
	s.index = streamIndex{}
	var added []stream
	for _, info := range infos {
		if st := a.stream(info); s.find(st.key()) == nil {
			added = append(added, st)
		}
	}
	s.Streams = append(s.Streams, added...)
}

// addBlindView notes why a user has seen no streams.
func (s *snapshot) addBlindView(v *view) {
	s.noStreams = v.err.Error()
	what := "the streams of " + v.title()
	if refusedWith(v.err, codeUnavailable) {
		s.Unavailable = append(s.Unavailable, shortName(v.greeting.Name)+": "+v.err.Error())
	}
	switch {
	case v.api.conn.api != "" && errors.Is(v.err, nats.ErrNoResponders):
		s.miss(what, "no server answers at "+v.api.conn.api+": is the domain or prefix right, and connected?")
	case !outOfReach(v.err), errors.Is(v.err, errDenied) && s.Access < serversAccess:
		s.miss(what, v.err.Error())
	default:
		if len(s.views) > 1 || s.Access == serversAccess { // else the skipped checks say so
			s.skip(what, s.needs(accountAccess))
		}
		return
	}
	if s.Access < serversAccess {
		s.unread.accounts++
		for _, t := range v.Tiers {
			s.unread.streams, s.unread.consumers = s.unread.streams+t.Streams, s.unread.consumers+t.Consumers
		}
	}
}

func (s *snapshot) decodeStreams(v *view) []streamInfo {
	infos := make([]streamInfo, 0, len(v.streams.items))
	for _, name := range v.streams.names() {
		if v.streams.offline[name] != "" {
			continue
		}
		var info streamInfo
		if raw := v.streams.items[name]; raw == nil {
			info.Config.Name, info.Group = name, &group{}
		} else if err := json.Unmarshal(raw, &info); err != nil {
			s.miss("the stream "+name, err.Error())
			continue
		} else if s.verbatim {
			info.raw = raw
		}
		infos = append(infos, info)
	}
	return infos
}

// accountOf finds the account of a view, or adds it. The ID does not suffice: it may be unknown, and
// is the same in several realms, or another one across a leaf node connection. The time at which a
// stream was created tells.
func (s *snapshot) accountOf(v *view, infos []streamInfo) *account {
	created, votes := map[string]instant{}, map[accountKey]int{}
	for i := range infos {
		created[infos[i].Config.Name] = infos[i].Created
	}
	for i := range s.Streams {
		if st := &s.Streams[i]; st.Created != 0 && st.Created == created[st.Config.Name] {
			votes[st.owner()] += 2
		}
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.ID == v.greeting.ID && n.domain() == v.Domain && v.api.conn.api == "" {
			v.Realm = cmp.Or(n.Realm, v.Realm)
		}
	}
	v.ID = cmp.Or(v.ID, fmt.Sprint("#", slices.Index(s.views, v)))
	votes[v.key()]++
	var best *account
	most := 0
	for i := range s.Accounts {
		if n := votes[s.Accounts[i].key()]; n > most {
			best, most = &s.Accounts[i], n
		}
	}
	if best == nil {
		s.Accounts = append(s.Accounts, v.account)
		best = &s.Accounts[len(s.Accounts)-1]
	}
	return best
}

// addConsumers lists the consumers of those streams that have more than are known.
func (s *snapshot) addConsumers(ctx context.Context, api *accountAPI, a *account, infos []streamInfo) {
	progress(ctx, "listing the consumers of "+count(len(infos), "stream", "streams"))
	var mu sync.Mutex
	each(ctx, infos, func(info *streamInfo) {
		st := s.find(streamKey{a.Realm, a.ID, info.Config.Name})
		var l *listing
		var err error
		if onlyNamed(st.Group) { // a list would wait for each of them in vain
			l, err = api.pages(ctx, "CONSUMER.NAMES."+st.Config.Name)
		} else if st.api = api; info.State.Consumers > len(st.Consumers) {
			l, err = api.list(ctx, "CONSUMER", "."+st.Config.Name)
		}
		if l == nil || refusedWith(err, codeNoStream) {
			return
		}
		err = errors.Join(err, st.addListed(l, s.verbatim))
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			s.fail("the consumers of "+s.label(st), err)
			s.unread.consumers += max(0, info.State.Consumers-len(st.Consumers))
		}
		for name, why := range l.offline {
			s.Offline = append(s.Offline, offlineAsset{a.asset(st.Config.Name, name), why})
		}
	})
}

// addListed adds the consumers that no server has told of.
func (st *stream) addListed(l *listing, verbatim bool) (failed error) {
	for i := range st.Consumers {
		delete(l.items, st.Consumers[i].Name)
	}
	for name, raw := range l.items {
		if l.offline[name] != "" {
			continue
		}
		c := consumerInfo{Name: name}
		if raw == nil {
			c.Group = &group{}
		} else if err := json.Unmarshal(raw, &c); err != nil {
			failed = err
			continue
		} else if verbatim {
			c.raw = raw
		}
		st.Consumers = append(st.Consumers, c)
	}
	slices.SortFunc(st.Consumers, consumerOrder)
	return failed
}
