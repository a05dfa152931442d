package streams

import "regexp"

// Accounts of a node. Users reach AccountControl only through a service import. The leaf nodes of
// other sites are in AccountSites, which has nothing but the subjects of mirrors.
const (
	AccountSystem  = "SYS"
	AccountControl = "CONTROL"
	AccountBus     = "BUS"
	AccountSites   = "SITES"
)

// Names that nats-server uses.
const (
	MetaGroup   = "_meta_" // the Raft group that places streams
	StateLeader = "LEADER" // state of a Raft member
)

var nameForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// ValidName reports whether a node or a cluster can have that name. The name becomes a token of
// subjects, a key of a bucket and the identity of a Raft peer.
func ValidName(s string) bool { return nameForm.MatchString(s) }
