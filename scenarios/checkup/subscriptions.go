package checkup

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// A stream stores a published message only if its leader subscribes to the message's subject. This
// file compares each stream's configured subjects with the subscriptions that subsz shows on its
// leader.
//
// The check has two parts. probeSubscriptions adds the missing subscriptions to a snapshot of the cluster, and
// notSubscribed reports those that were also missing in the previous snapshot, two seconds earlier.

// maxSubscriptions limits the size of a subsz response. Paging is not an option, because older
// releases return the list in a different order each time.
const maxSubscriptions = 50_000

// subscriptionChecks are this file's entries in the table of checks.
var subscriptionChecks = []check{{
	id: "stream-not-subscribed", needs: serversAccess, mayBeTransient: true,
	probe: probeSubscriptions, judge: forEachStream(notSubscribed), severity: Critical,
	problem: "Streams are not subscribed to their subjects: messages published there are not stored",
}}

// subscribingServer returns the server that must subscribe to the stream's subjects, or "" if no
// replica claims to be the leader.
func (st *stream) subscribingServer() string {
	for _, replica := range st.ReportedReplicas {
		if replica.Group == nil || isLeader(replica.Group, replica.Node) { // without a Raft group it is the only one
			return replica.Node
		}
	}
	return ""
}

// probeSubscriptions sets the unsubscribed field of each stream to the subjects for which its leader has
// no subscription. It sends one request for each server and each account in which that server leads
// streams.
func probeSubscriptions(ctx context.Context, s *snapshot) {
	type serverAccount struct {
		node    *node
		account string
	}
	type nodeKey struct{ realm, name string } // a realm is a meta group or a standalone server
	nodes := map[nodeKey]*node{}
	for i, n := range s.Nodes {
		nodes[nodeKey{n.Realm, n.Name}] = &s.Nodes[i]
	}
	streamsLed := map[serverAccount][]*stream{}
	for i := range s.Streams {
		st := &s.Streams[i]
		leader := nodes[nodeKey{st.Realm, st.subscribingServer()}]
		if leader != nil && len(st.Config.Subjects) > 0 {
			at := serverAccount{leader, st.key().account}
			streamsLed[at] = append(streamsLed[at], st)
		}
	}
	inParallel(ctx, slices.Collect(maps.Keys(streamsLed)), func(at *serverAccount) {
		what := "the subscriptions of streams on " + at.node.Name
		subjects, err := at.node.subscriptions(ctx, at.account)
		if err != nil {
			s.recordMissing(what, err.Error())
			return
		}
		if len(subjects) >= maxSubscriptions {
			s.recordSkipped(what, fmt.Sprintf("fewer than %d subscriptions per account on each server", maxSubscriptions))
			return
		}
		for _, st := range streamsLed[*at] {
			st.unsubscribed = slices.DeleteFunc(slices.Clone(st.Config.Subjects), func(subject string) bool {
				_, ok := slices.BinarySearch(subjects, subject)
				return ok
			})
		}
	})
}

// subscriptions returns the sorted subjects to which an account's clients and streams subscribe on
// the server.
func (n *node) subscriptions(ctx context.Context, account string) (subjects []string, err error) {
	var answer struct {
		List []struct {
			Subject string `json:"subject"`
		} `json:"subscriptions_list"`
	}
	err = n.query(ctx, monitorRequest{endpoint: "subsz",
		query: fmt.Sprintf("subs=true&limit=%d&acc=%s", maxSubscriptions, url.QueryEscape(account)),
		body:  fmt.Sprintf(`{"subscriptions":true,"limit":%d,"account":%s}`, maxSubscriptions, toJSON(account))}, &answer)
	for _, sub := range answer.List {
		subjects = append(subjects, sub.Subject)
	}
	slices.Sort(subjects)
	return subjects, err
}

// notSubscribed finds a stream whose leader lacks subscriptions. The leader and the subjects must
// be the same in both snapshots, because it takes a moment to subscribe after an election or a
// configuration update.
func notSubscribed(v streamView) []violation {
	if v.snap.recorded { // read from an archive, so the probe has not run
		v.snap.recordSkipped("the subscriptions of streams", needsLiveCluster)
	}
	leader := v.subscribingServer()
	previous := v.was
	if len(v.unsubscribed) == 0 || leader != previous.subscribingServer() ||
		!slices.Equal(v.unsubscribed, previous.unsubscribed) {
		return nil
	}
	// SERVER and STREAM are placeholders in the advice.
	fix := "restart SERVER"
	if v.Config.Replicas > 1 {
		fix = "elect another leader with `nats stream cluster step-down STREAM`, then restart SERVER"
	}
	return withServer(leader, newViolations(fix, "%s has no subscription for %s",
		leader, strings.Join(several(v.unsubscribed), ", ")))
}
