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

// This file reads an account through the JetStream API, as one of its users, and merges the result
// into the snapshot. The servers may already have reported the same streams through jsz. Their
// reports are kept, since they include every replica. The user's lists add the assets that no
// responding server holds, and the user's connection makes it possible to sample messages.
//
// The snapshot is everything that the cluster reported at one moment. Stream names in it are unique within an account
// and a realm, which is a meta group or a standalone server. s.Access is the most that any login could see. In
// ascending order, that is a server's INFO message, an account's streams (accountAccess), or all servers' monitoring
// data (serversAccess). s.unread counts the assets that are known only by their number.

// accountView is what a user sees of its own account. In a cluster, the lists come from the meta
// leader, so they also name the streams and consumers that no running server holds.
type accountView struct {
	account
	api             *accountAPI
	connectedServer node // only the fields from the server's INFO message are set
	streams         *listing
	listErr         error // why streams is incomplete
	limitsErr       error // why the account's limits could not be read
}

// readAccount reads the account's identity, limits and stream list in parallel.
func (a *accountAPI) readAccount(ctx context.Context) *accountView {
	reportProgress(ctx, "listing the streams of an account")
	v := &accountView{api: a, connectedServer: a.conn.greeting()}
	var info struct {
		tier
		Domain string          `json:"domain"`
		Tiers  map[string]tier `json:"tiers"`
	}
	var wg sync.WaitGroup
	wg.Go(func() { v.streams, v.listErr = a.list(ctx, "STREAM", "") })
	wg.Go(func() { v.ID, v.Name = a.identifyAccount(ctx) })
	v.limitsErr = a.call(ctx, "INFO", "", &info)
	wg.Wait()
	v.Tiers = info.Tiers
	if len(v.Tiers) == 0 && v.limitsErr == nil {
		v.Tiers = map[string]tier{"": info.tier}
	}
	v.Domain = info.Domain
	v.Realm = cmp.Or(info.Domain, v.connectedServer.Cluster.Name, shortName(v.connectedServer.Name))
	return v
}

// identifyAccount returns the ID and name of the user's account. Both are empty if the server is
// older than 2.10, if the user may not ask, or if the JetStream API is imported from another
// account.
func (a *accountAPI) identifyAccount(ctx context.Context) (id, name string) {
	// A prefix outside $JS. is an import, whose streams belong to another account than the user's.
	if a.conn.apiPrefix != "" && !strings.HasPrefix(a.conn.apiPrefix, "$JS.") {
		return "", ""
	}
	var user struct {
		ID   string `json:"account"`
		Name string `json:"account_name"`
	}
	if m, err := a.conn.request(ctx, nats.NewMsg("$SYS.REQ.USER.INFO"), 0); err == nil {
		_, _ = decodeEnvelope(m, decodeInto(&user)) // on failure, findOrAddAccount matches by streams
	}
	return user.ID, cmp.Or(user.Name, user.ID)
}

// addAccountView merges v into the snapshot, and lists the consumers that are not yet known.
func (s *snapshot) addAccountView(ctx context.Context, v *accountView) {
	// Without access to the monitoring endpoints, the server of this connection is the only one that is known.
	if s.Access < serversAccess {
		s.add(v.connectedServer)
	}
	if v.listErr != nil && len(v.streams.items) == 0 {
		s.recordListFailure(v)
		return
	}
	s.Access = max(s.Access, accountAccess)
	infos := s.decodeStreams(v)
	a := s.findOrAddAccount(v, infos)
	if a.streamsListed {
		return // another user has already listed this account
	}
	a.streamsListed = v.listErr == nil
	if !a.streamsListed {
		s.recordAccountFailure("some streams of "+a.title(), v.listErr)
	}
	if v.limitsErr == nil {
		a.Tiers = v.Tiers
	} else if a.Tiers == nil {
		s.recordAccountFailure("the limits of "+a.title(), v.limitsErr)
	}
	s.addStreams(v, a, infos)
	s.addConsumers(ctx, v.api, a, infos)
}

// recordAccountFailure records that an account's user could not read something. That makes the report incomplete,
// unless the user merely lacks a permission and the servers have reported the same streams and consumers.
func (s *snapshot) recordAccountFailure(what string, err error) {
	if errors.Is(err, errDenied) && s.Access == serversAccess {
		s.recordSkipped(what, "a user with more permissions ("+err.Error()+")")
	} else {
		s.recordMissing(what, err.Error())
	}
}

// addStreams merges the account's stream list into the snapshot. It records offline streams, marks
// the streams that servers run but a complete list lacks, and adds those that no server has
// reported.
func (s *snapshot) addStreams(v *accountView, a *account, infos []streamInfo) {
	s.unread.streams += max(0, v.streams.total-len(v.streams.items))
	for name, why := range v.streams.offline {
		s.Offline = append(s.Offline, offlineAsset{Asset: a.asset(name, "" /* consumer */), reason: why})
	}
	// A standalone server may also have reported the offline streams. Keep them only in s.Offline.
	s.Streams = slices.DeleteFunc(s.Streams, func(st stream) bool {
		return st.owner() == a.key() && v.streams.offline[st.Config.Name] != ""
	})
	for i := range s.Streams {
		if st := &s.Streams[i]; a.streamsListed && st.owner() == a.key() {
			_, listed := v.streams.items[st.Config.Name]
			st.missingFromList = !listed
		}
	}
	s.index = streamIndex{} // s.Streams has changed, so s.find must rebuild its index
	var added []stream
	for _, info := range infos {
		if st := a.stream(info); s.find(st.key()) == nil {
			added = append(added, st)
		}
	}
	s.Streams = append(s.Streams, added...)
}

// recordListFailure records why a user could not list any streams. A failure makes the report incomplete
// (s.recordMissing). A mere lack of access, such as an account without JetStream, does not if another login sees
// streams.
func (s *snapshot) recordListFailure(v *accountView) {
	s.whyNoStreams = v.listErr.Error()
	what := "the streams of " + v.title()
	if hasErrorCode(v.listErr, codeUnavailable) {
		s.Unavailable = append(s.Unavailable, shortName(v.connectedServer.Name)+": "+v.listErr.Error())
	}
	prefix := v.api.conn.apiPrefix
	deniedOnlyAccess := errors.Is(v.listErr, errDenied) && s.Access < serversAccess // no other way to see the streams
	switch {
	case prefix != "" && errors.Is(v.listErr, nats.ErrNoResponders):
		s.recordMissing(what, "no server answers at "+prefix+": is the domain or prefix right, and connected?")
	case !isLackOfAccess(v.listErr), deniedOnlyAccess:
		s.recordMissing(what, v.listErr.Error())
	default:
		// If this user is the only source of streams, recordLackOfAccess reports the failure.
		if hasOtherSource := len(s.views) > 1 || s.Access == serversAccess; hasOtherSource {
			s.recordSkipped(what, s.howToGetAccess(accountAccess))
		}
		return
	}
	// No server has reported these streams either, so count them as unread from the account's usage.
	if s.Access < serversAccess {
		s.unread.accounts++
		for _, t := range v.Tiers {
			s.unread.streams += t.Streams
			s.unread.consumers += t.Consumers
		}
	}
}

// decodeStreams decodes the listed streams, except those that are offline. A stream that is known
// only by name gets an empty group; see [isPlaceholderGroup].
func (s *snapshot) decodeStreams(v *accountView) []streamInfo {
	infos := make([]streamInfo, 0, len(v.streams.items))
	for _, name := range v.streams.names() {
		if v.streams.offline[name] != "" {
			continue
		}
		var info streamInfo
		if raw := v.streams.items[name]; raw == nil {
			info.Config.Name, info.Group = name, &raftGroup{}
		} else if err := json.Unmarshal(raw, &info); err != nil {
			s.recordMissing("the stream "+name, err.Error())
			continue
		} else if s.keepRawJSON {
			info.raw = raw
		}
		infos = append(infos, info)
	}
	return infos
}

// findOrAddAccount returns the snapshot's account that v shows, and adds it if there is none.
//
// The account ID is not enough to match them. It may be unknown, several realms may use the same
// ID, and an account may have another ID across a leaf node connection. Each stream with the same
// name and creation time therefore scores 2 for its account, a matching realm and ID scores 1, and
// the highest score wins.
func (s *snapshot) findOrAddAccount(v *accountView, infos []streamInfo) *account {
	created, scores := map[string]timestamp{}, map[accountKey]int{}
	for i := range infos {
		created[infos[i].Config.Name] = infos[i].Created
	}
	for i := range s.Streams {
		if st := &s.Streams[i]; st.Created != 0 && st.Created == created[st.Config.Name] {
			scores[st.owner()] += 2
		}
	}
	// If the user's own server serves the API and was also monitored, its realm is known exactly.
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.ID == v.connectedServer.ID && n.domain() == v.Domain && v.api.conn.apiPrefix == "" {
			v.Realm = cmp.Or(n.Realm, v.Realm)
		}
	}
	// An account whose ID is unknown gets a unique placeholder, such as "#0".
	v.ID = cmp.Or(v.ID, fmt.Sprint("#", slices.Index(s.views, v)))
	scores[v.key()]++
	var best *account
	bestScore := 0
	for i := range s.Accounts {
		if n := scores[s.Accounts[i].key()]; n > bestScore {
			best, bestScore = &s.Accounts[i], n
		}
	}
	if best == nil {
		s.Accounts = append(s.Accounts, v.account)
		best = &s.Accounts[len(s.Accounts)-1]
	}
	return best
}

// addConsumers lists the consumers of each stream that has more consumers than the servers have
// reported. It also sets the api field of each responsive stream, which enables sampling.
func (s *snapshot) addConsumers(ctx context.Context, api *accountAPI, a *account, infos []streamInfo) {
	reportProgress(ctx, "listing the consumers of "+count(len(infos), "stream", "streams"))
	var mu sync.Mutex
	inParallel(ctx, infos, func(info *streamInfo) {
		st := s.find(streamKey{realm: a.Realm, account: a.ID, name: info.Config.Name})
		var consumers *listing
		var err error
		if isPlaceholderGroup(st.Group) { // CONSUMER.LIST would wait in vain for the consumers
			consumers, err = api.readPages(ctx, "CONSUMER.NAMES."+st.Config.Name)
		} else {
			st.api = api
			if info.State.Consumers > len(st.Consumers) {
				consumers, err = api.list(ctx, "CONSUMER", "."+st.Config.Name)
			}
		}
		if consumers == nil || hasErrorCode(err, codeNoStream) {
			return
		}
		err = errors.Join(err, st.addListedConsumers(consumers, s.keepRawJSON))
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			s.recordAccountFailure("the consumers of "+s.label(st), err)
			s.unread.consumers += max(0, info.State.Consumers-len(st.Consumers))
		}
		for name, why := range consumers.offline {
			s.Offline = append(s.Offline, offlineAsset{Asset: a.asset(st.Config.Name, name), reason: why})
		}
	})
}

// addListedConsumers adds the consumers in l that are neither known already nor offline. It removes
// the known consumers from l.
func (st *stream) addListedConsumers(l *listing, keepRawJSON bool) (failed error) {
	for i := range st.Consumers {
		delete(l.items, st.Consumers[i].Name)
	}
	for name, raw := range l.items {
		if l.offline[name] != "" {
			continue
		}
		c := consumerInfo{Name: name}
		if raw == nil {
			c.Group = &raftGroup{}
		} else if err := json.Unmarshal(raw, &c); err != nil {
			failed = err
			continue
		} else if keepRawJSON {
			c.raw = raw
		}
		st.Consumers = append(st.Consumers, c)
	}
	slices.SortFunc(st.Consumers, compareConsumers)
	return failed
}
