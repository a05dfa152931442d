package checkup

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

// access is how much the cluster tells. Each level includes those before it.
type access int

// Levels of access.
const (
	greetingAccess access = iota // what a server says to every client that connects
	accountAccess                // the streams of one account
	serversAccess                // the state of every server
)

// howToGetAccess says how to get the access.
func (s *snapshot) howToGetAccess(a access) string {
	if a == accountAccess {
		return "the list of the account's streams (" + s.whyNoStreams + ")"
	}
	return "a system account user who may publish to " + serverSubjectPrefix + "PING.*, or --monitor for each server"
}

// snapshot is what a cluster said at one moment.
type snapshot struct {
	At            time.Time // when the look began
	Access        access
	Accounts      []account
	Nodes         []node
	Streams       []stream
	SilentServers []string // servers that others are connected to, and that did not answer
	FailedURLs    []string // monitoring URLs that did not answer, each with the reason

	Offline     []offlineAsset
	Unavailable []string // refusals of the JetStream API for want of a meta leader

	askedAll            bool      // every server of the cluster was asked, not only those that are named
	whyNoStreams        string    // why the streams of the account could not be listed
	before              *snapshot // an earlier look; nil at the first
	recorded            bool      // the answers come from a file, so there is no second look
	needsSecondSnapshot bool      // a check wants a second look, although it has found nothing yet
	conns               []Connection
	index               streamIndex
	keepRawJSON         bool                                       // streams and consumers keep the words of the servers
	views               []*accountView                             // until they are added
	unread              struct{ accounts, streams, consumers int } // known only by their number
	notRunning          map[streamKey]bool                         // see [probeOfflineStreams]
	allRunning          bool                                       // so the next look need not ask
	gaps
}

// stream is a stream in the words of its leader, and the state of each node's own copy.
type stream struct {
	Realm     string // the meta group or single server that it belongs to; its name is unique only there
	Domain    string
	Account   string // the name, which need not be unique
	AccountID string
	streamInfo
	api              *accountAPI // nil without a user of its account
	ReportedReplicas []replica   // empty unless a server that holds one was asked

	missingFromList bool     // a complete list of its account lacks it
	unsubscribed    []string // its subjects that the leader has no subscription for
}

// replica is one node's own replica of a stream.
type replica struct {
	Node      string
	State     streamState
	Group     *raftGroup     // as this node sees it
	Consumers []consumerInfo // this node's own replicas, by name
	Created   timestamp
	Config    *streamConfig
}

// account is what an account uses of JetStream in one realm.
type account struct {
	Realm, Domain, Name, ID string
	Tiers                   map[string]tier // "R1", "R3" and so on, or "" alone

	reportedBy    *node // nil without access to the servers
	streamsListed bool  // one of its users has listed all its streams
}

type accountKey struct{ realm, id string }

func (a *account) key() accountKey { return accountKey{a.Realm, a.ID} }

func (a *account) title() string { return strings.TrimSpace("the account " + a.Name) }

func (a *account) asset(stream, consumer string) Asset {
	return Asset{a.Domain, a.Name, stream, consumer}
}

func (a *account) stream(info streamInfo) stream {
	return stream{Realm: a.Realm, Domain: a.Domain, Account: a.Name, AccountID: a.ID, streamInfo: info}
}

// tier has the form of the answer to $JS.API.INFO. A limit of 0 or less is none, or is not known.
type tier struct {
	Memory    uint64 `json:"memory"`
	Storage   uint64 `json:"storage"`
	Streams   int    `json:"streams"`
	Consumers int    `json:"consumers"`
	Limits    struct {
		Memory    int64 `json:"max_memory"`
		Storage   int64 `json:"max_storage"`
		Streams   int   `json:"max_streams"`
		Consumers int   `json:"max_consumers"`
	} `json:"limits"`
}

// streamKey tells a stream from all others.
type streamKey struct{ realm, account, name string }

func (st *stream) key() streamKey {
	return streamKey{st.Realm, cmp.Or(st.AccountID, st.Account), st.Config.Name}
}

// streamIndex is derived from the streams of a snapshot.
type streamIndex struct {
	mu                       sync.Mutex
	size                     int
	at                       map[streamKey]int
	manyRealms, manyAccounts bool
}

func (s *snapshot) indexed() *streamIndex {
	x := &s.index
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.size != len(s.Streams) {
		x.size, x.at = len(s.Streams), make(map[streamKey]int, len(s.Streams))
		for i := range s.Streams {
			k, first := s.Streams[i].key(), s.Streams[0].key()
			x.at[k] = i
			x.manyRealms, x.manyAccounts = x.manyRealms || k.realm != first.realm, x.manyAccounts || k.account != first.account
		}
	}
	return x
}

// find returns a stream, or nil. s may be nil, as the look before the first is.
func (s *snapshot) find(k streamKey) *stream {
	if s != nil {
		if i, ok := s.indexed().at[k]; ok {
			return &s.Streams[i]
		}
	}
	return nil
}

// label is the stream's name, with its account and its realm if others have streams too.
func (s *snapshot) label(st *stream) string {
	x, label := s.indexed(), st.Config.Name
	if x.manyAccounts && st.Account != "" {
		label = st.Account + "/" + label
	}
	if x.manyRealms && st.Realm != "" {
		label += "@" + st.Realm
	}
	return label
}

func (s *snapshot) name() string {
	var names []string
	for _, n := range s.Nodes {
		alone := n.Cluster.Name == n.Name && n.Cluster.Port == 0 // a leaf node names a cluster after itself
		if n.Cluster.Name != "" && !alone && !slices.Contains(names, n.Cluster.Name) {
			names = append(names, n.Cluster.Name)
		}
	}
	return strings.Join(names, ", ")
}

type metaGroup struct {
	Leader string `json:"leader"`
	Size   int    `json:"cluster_size"`
	Peers  []peer `json:"replicas"` // the other members, if this server leads
}

type peer struct {
	Name    string        `json:"name"`
	Peer    string        `json:"peer"` // its ID
	Current bool          `json:"current"`
	Lag     uint64        `json:"lag"`
	Offline bool          `json:"offline"`
	Active  time.Duration `json:"active"` // since it was last heard of
}

func (st *stream) asset() Asset {
	return Asset{Domain: st.Domain, Account: st.Account, Stream: st.Config.Name}
}

func (st *stream) owner() accountKey { return accountKey{st.Realm, st.AccountID} }
