package leadership

// A Reason says why the daemon moves a leader, or holds a replica back.
type Reason int

// The table below explains them.
const (
	NoLeader Reason = iota
	QuorumLost
	BrokenLink
	Founding
	StrayVoter
	AuditStuck
	Probation
	MissedEdit
	ProbationOver
	Fence
	Differs
	Outvoted
	Healing
	Stranded
	Restore
	Damage
	StepOut
	WrongClock
	LameDuck
	Shutdown
	numReasons
)

// An occasion says when a reason moves a leader.
type occasion int

const (
	never occasion = iota
	routinely
	atFault // the log warns
)

// reasons is also a table of ARCHITECTURE.md. Operators see the names, so these never change.
var reasons = [numReasons]struct {
	name      string
	moves     occasion
	withholds []effect
	why       string
}{
	NoLeader:      {"no-leader", routinely, nil, "a quorum has no leader"},
	QuorumLost:    {"quorum-lost", routinely, nil, "this node has lost a quorum"},
	BrokenLink:    {"broken-link", atFault, nil, "another node reaches more nodes than this one"},
	Founding:      {"founding", routinely, nil, "a majority starts a new cluster"},
	StrayVoter:    {"stray-voter", atFault, nil, "a voter has no replica"},
	AuditStuck:    {"audit-stuck", atFault, nil, "the leader of the audit stream refuses all records"},
	Probation:     {"probation", routinely, []effect{lead, directGets, deliveries}, "the replica may be outdated"},
	MissedEdit:    {"missed-edit", routinely, nil, "the replica has missed an edit, and begins a probation"},
	ProbationOver: {"probation-over", routinely, nil, "a consumer has no leader after its probation"},
	Fence:         {"fence", atFault, []effect{lead}, "the replica differs, and a better one should lead"},
	Differs:       {"differs", never, []effect{directGets}, "the replica differs, and another is better"},
	Outvoted:      {"outvoted", never, []effect{deliveries}, "enough replicas have answered to decide that it is wrong"},
	Healing:       {"healing", never, []effect{applying}, "the replica is replaced, or merges the others"},
	Stranded:      {"stranded", never, []effect{applying}, "the replica catches up without a leader"},
	Restore:       {"restore", never, []effect{applying}, "the node receives a restore, and has no stream yet"},
	Damage:        {"damage", atFault, nil, "the stream is frozen because of a damaged block"},
	StepOut:       {"step-out", atFault, []effect{lead}, "this node is short of disk space"},
	WrongClock:    {"wrong-clock", atFault, []effect{lead}, "this node's clock is wrong"},
	LameDuck:      {"lame-duck", routinely, []effect{lead}, "this node stops in order"},
	Shutdown:      {"shutdown", routinely, []effect{lead}, "this node stops without a lame duck"},
}

func (r Reason) String() string { return reasons[r].name }
