package checkup

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// maxSubscriptions bounds an answer of subsz. It cannot be paged: older releases shuffle the list.
const maxSubscriptions = 50_000

var interestChecks = []check{{
	id: "stream-not-subscribed", about: "the subscriptions of streams", needs: serversAccess, passes: true,
	probe: readSubscriptions, judge: ofStreams(notSubscribed), severity: Critical,
	problem: "Streams do not listen on their subjects: what is published there is not stored",
}}

// listener is the server that must subscribe to a stream's subjects, or "" if none says that it leads.
func (st *stream) listener() string {
	for _, c := range st.Copies {
		if c.Group == nil || leads(c.Group, c.Node) {
			return c.Node
		}
	}
	return ""
}

// readSubscriptions asks each server once for each account in which it leads streams.
func readSubscriptions(ctx context.Context, s *snapshot) {
	type place struct {
		node    *node
		account string
	}
	nodes, led := map[[2]string]*node{}, map[place][]*stream{}
	for i, n := range s.Nodes {
		nodes[[2]string{n.Realm, n.Name}] = &s.Nodes[i]
	}
	for i := range s.Streams {
		st := &s.Streams[i]
		if at := (place{nodes[[2]string{st.Realm, st.listener()}], st.key().account}); at.node != nil &&
			len(st.Config.Subjects) > 0 {
			led[at] = append(led[at], st)
		}
	}
	each(ctx, slices.Collect(maps.Keys(led)), func(at *place) {
		what := "the subscriptions of streams on " + at.node.Name
		subjects, err := at.node.subscriptions(ctx, at.account)
		if err != nil {
			s.fail(what, err)
			return
		}
		if len(subjects) >= maxSubscriptions {
			s.skip(what, fmt.Sprintf("fewer than %d subscriptions of an account on one server", maxSubscriptions))
			return
		}
		for _, st := range led[*at] {
			st.unheard = slices.DeleteFunc(slices.Clone(st.Config.Subjects), func(subject string) bool {
				_, ok := slices.BinarySearch(subjects, subject)
				return ok
			})
		}
	})
}

// subscriptions returns the sorted subjects of an account's clients and streams on a server.
func (n *node) subscriptions(ctx context.Context, account string) (subjects []string, err error) {
	var answer struct {
		List []struct {
			Subject string `json:"subject"`
		} `json:"subscriptions_list"`
	}
	err = n.ask(ctx, question{"subsz",
		fmt.Sprintf("subs=true&limit=%d&acc=%s", maxSubscriptions, url.QueryEscape(account)),
		fmt.Sprintf(`{"subscriptions":true,"limit":%d,"account":%s}`, maxSubscriptions, encoded(account))}, &answer)
	for _, sub := range answer.List {
		subjects = append(subjects, sub.Subject)
	}
	slices.Sort(subjects)
	return subjects, err
}

// notSubscribed wants the same of both looks: a new leader, or a new subject, takes a moment.
func notSubscribed(v streamView) []violation {
	if v.s.recorded {
		v.s.skip("the subscriptions of streams", "a connection to the cluster")
	}
	if len(v.unheard) == 0 || v.listener() != v.was.listener() || !slices.Equal(v.unheard, v.was.unheard) {
		return nil
	}
	fix := "restart SERVER"
	if v.Config.Replicas > 1 {
		fix = "`nats stream cluster step-down STREAM`, then restart SERVER"
	}
	return onServer(v.listener(),
		violated(fix, "%s has no subscription for %s", v.listener(), strings.Join(several(v.unheard), ", ")))
}
