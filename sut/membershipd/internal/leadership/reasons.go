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

// reasons is also a table of ARCHITECTURE.md. Operators see the names, so these never change.
var reasons = [numReasons]struct {
	name      string
	moves     bool // a leader
	withholds []effect
	why       string
}{
	NoLeader:      {"no-leader", true, nil, "a quorum has no leader"},
	QuorumLost:    {"quorum-lost", true, nil, "this node has lost a quorum"},
	BrokenLink:    {"broken-link", true, nil, "another node reaches more nodes than this one"},
	Founding:      {"founding", true, nil, "a majority starts a new cluster"},
	StrayVoter:    {"stray-voter", true, nil, "a voter has no replica"},
	AuditStuck:    {"audit-stuck", true, nil, "the leader of the audit stream refuses all records"},
	Probation:     {"probation", true, []effect{lead, directGets, deliveries}, "the replica may be outdated"},
	MissedEdit:    {"missed-edit", true, nil, "the replica has missed an edit, and begins a probation"},
	ProbationOver: {"probation-over", true, nil, "a consumer has no leader after its probation"},
	Fence:         {"fence", true, []effect{lead}, "the replica differs, and a better one should lead"},
	Differs:       {"differs", false, []effect{directGets}, "the replica differs, and another is better"},
	Outvoted:      {"outvoted", false, []effect{deliveries}, "enough replicas have answered to decide that it is wrong"},
	Healing:       {"healing", false, []effect{applying}, "the replica is replaced, or merges the others"},
	Stranded:      {"stranded", false, []effect{applying}, "the replica catches up without a leader"},
	Restore:       {"restore", false, []effect{applying}, "the node receives a restore, and has no stream yet"},
	Damage:        {"damage", true, nil, "the stream is frozen because of a damaged block"},
	StepOut:       {"step-out", true, []effect{lead}, "this node is short of disk space"},
	WrongClock:    {"wrong-clock", true, []effect{lead}, "this node's clock is wrong"},
	LameDuck:      {"lame-duck", true, []effect{lead}, "this node stops in order"},
	Shutdown:      {"shutdown", true, []effect{lead}, "this node stops without a lame duck"},
}

func (r Reason) String() string { return reasons[r].name }
