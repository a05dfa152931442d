package checkup

import (
	"cmp"
	"errors"
	"slices"
)

// answered is the set of the names and IDs of the nodes. "" is in it, because a node without a name cannot be awaited.
func answered(nodes []node) map[string]bool {
	set := map[string]bool{"": true}
	for i := range nodes {
		set[nodes[i].ID], set[nodes[i].Name] = true, true
	}
	return set
}

// silentNeighbours lists the servers that the nodes are connected to, and that are not among them.
// Leaf nodes count if they were asked, through the system account. Gateways tell only IDs.
func silentNeighbours(nodes []node, askedAll bool) (silent []string) {
	known, found := answered(nodes), map[string]string{}
	for i := range nodes {
		n := &nodes[i]
		for _, r := range n.Routes {
			found[r.RemoteID] = cmp.Or(r.Remote, found[r.RemoteID])
		}
		for _, cluster := range n.otherClusters() {
			for _, g := range append([]gateway{n.Gateways.Out[cluster]}, n.Gateways.In[cluster]...) {
				id := g.Connection.RemoteID
				found[id] = cmp.Or(found[id], id)
			}
		}
		for _, l := range n.Leaves {
			if askedAll && l.Account == n.System {
				found[l.Remote] = ""
			}
		}
	}
	for id, name := range found {
		if !known[id] {
			silent = append(silent, cmp.Or(name, id))
		}
	}
	return sortedOnce(silent)
}

// cover counts what was examined, and notes what was not.
func (s *snapshot) cover() Coverage {
	c := Coverage{Servers: s.coverServers(), Accounts: Count{len(s.Accounts), len(s.Accounts) + s.unread.accounts}}
	c.Streams.Expected, c.Consumers.Expected = len(s.Streams)+s.unread.streams, s.unread.consumers
	for i := range s.Streams {
		st := &s.Streams[i]
		if onlyNamed(st.Group) {
			s.miss("the stream "+s.label(st), "none of its servers answers for it")
		} else {
			c.Streams.Examined++
		}
		s.coverConsumers(st, &c.Consumers)
	}
	for _, o := range s.Offline {
		if s.miss("the "+o.String(), "it is offline"); o.Consumer == "" {
			c.Streams.Expected++
		} else {
			c.Consumers.Expected++
		}
	}
	for i := range s.Nodes { // there are at least as many as one server has counted
		if n := &s.Nodes[i]; n.JS != nil && n.Untold["jsz"] != nil {
			c.Accounts.Expected = max(c.Accounts.Expected, n.JS.Accounts)
			c.Streams.Expected = max(c.Streams.Expected, n.JS.Streams)
			c.Consumers.Expected = max(c.Consumers.Expected, n.JS.Consumers)
		}
	}
	return c
}

// coverConsumers leaves out a silent consumer that was not silent at the look before: a list also
// names those that are being created or deleted.
func (s *snapshot) coverConsumers(st *stream, n *Count) {
	was := cmp.Or(s.before.find(st.key()), st)
	for _, c := range st.Consumers {
		at, known := slices.BinarySearchFunc(was.Consumers, c, consumerOrder)
		switch {
		case !onlyNamed(c.Group):
			n.Examined++
		case onlyNamed(st.Group):
		case known && onlyNamed(was.Consumers[at].Group):
			s.miss("the consumer "+c.Name+" of "+s.label(st), "none of its servers answers for it")
		default:
			continue
		}
		n.Expected++
	}
}

// reach counts the servers and the users that have told their streams.
func (s *snapshot) reach() (n int) {
	for i := range s.Nodes {
		if s.Nodes[i].Untold["jsz"] == nil {
			n++
		}
	}
	for i := range s.Accounts {
		if s.Accounts[i].listed {
			n++
		}
	}
	return n
}

// onlyNamed reports whether a stream or consumer is known only by its name.
func onlyNamed(g *group) bool { return g != nil && g.Name == "" && g.Leader == "" && len(g.Peers) == 0 }

var topics = map[string]string{
	"jsz": "streams", "routez": "routes", "gatewayz": "gateways", "leafz": "leaf nodes", "healthz": "health",
}

func (s *snapshot) coverServers() Count {
	known := answered(s.Nodes)
	c := Count{len(s.Nodes), len(s.Nodes) + s.coverAbsent() + s.coverHolders()}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Untold["jsz"] != nil {
			c.Examined--
		}
		for endpoint, err := range n.Untold {
			if what := "the " + topics[endpoint] + " of " + shortName(n.Name); endpoint == "jsz" {
				s.miss(what, err.Error()) // without them, the report says next to nothing
			} else {
				s.fail(what, err)
			}
		}
		for _, l := range n.Leaves {
			if !known[l.Remote] && !slices.Contains(s.Silent, l.Remote) {
				s.skip("the server "+shortName(l.Remote), "a leaf node connection of the system account, or --monitor for it")
			}
		}
	}
	return c
}

// coverHolders names and counts the servers that the user of an account knows only from the replicas of
// its streams.
func (s *snapshot) coverHolders() (n int) {
	if s.Access == serversAccess {
		return 0
	}
	known := answered(s.Nodes)
	for i := range s.Streams {
		for _, name := range s.Streams[i].Group.members() {
			if !known[name] {
				known[name] = true
				n++
				s.skip("the server "+shortName(name), s.needs(serversAccess))
			}
		}
	}
	return n
}

// coverAbsent names the servers that should have answered, and returns how many there are at least:
// a URL, an ID and a name may stand for the same one.
func (s *snapshot) coverAbsent() int {
	why := "no answer"
	if !s.askedAll {
		why = "no answer at any URL of --monitor"
	}
	absent, members := s.absentMembers()
	if members > 0 && slices.ContainsFunc(s.Accounts, func(a account) bool { return !a.listed }) {
		s.miss("streams and consumers that only the absent servers hold", "only a user of their account can list them")
	}
	if nameless := members - len(absent); nameless > len(s.Silent) {
		s.miss(count(nameless, "member", "members")+" of the meta group", why)
	}
	var unnamed []string
	for _, name := range s.Silent {
		if len(name) == serverIDLength {
			unnamed = append(unnamed, name)
		} else {
			absent = append(absent, name)
		}
	}
	if absent = sortedOnce(absent); len(s.Silent) > len(absent) { // else they may all have been named
		members, absent = max(members, len(s.Silent)), append(absent, unnamed...)
	} else {
		members = max(members, len(absent))
	}
	for _, name := range absent {
		s.miss("the server "+shortName(name), why)
	}
	for _, dead := range s.Dead {
		s.miss("a monitoring port", dead)
	}
	return max(members, len(s.Dead))
}

const serverIDLength = 56

// absentMembers names and counts the members of meta groups that have not answered.
func (s *snapshot) absentMembers() (absent []string, total int) {
	for _, members := range s.metaGroups() {
		witness, led := leaderOf(members)
		if !led {
			witness = members[0]
		}
		present, before := answered(members), len(absent) // another realm may use the same names
		bySize := witness.JS.Meta.Size - len(members)
		for _, name := range sortedOnce(witness.metaMembers()) {
			if present[name] {
				continue
			}
			at := slices.IndexFunc(s.Nodes, func(n node) bool { return n.Name == name && n.JS == nil })
			if at < 0 {
				absent = append(absent, name)
			} else if bySize--; s.Nodes[at].Untold["jsz"] == nil {
				s.miss("the streams of "+name, "it is a member of the meta group, and its JetStream is off")
			}
		}
		if led { // else older releases tell only the size
			bySize = 0
		}
		total += max(len(absent)-before, bySize)
	}
	return absent, total
}

// fail notes what could not be read: as skipped if the user may not ask, and else as missing.
func (g *gaps) fail(what string, err error) {
	if errors.Is(err, errDenied) {
		g.skip(what, "a user with more permissions")
	} else {
		g.miss(what, err.Error())
	}
}
