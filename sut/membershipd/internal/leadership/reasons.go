package leadership

// A Reason says why the daemon moves a leader, or holds a replica back.
type Reason int

// The reasons table describes each Reason.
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

// A moveKind says whether a reason moves leaders, and at which level its moves are logged.
type moveKind int

const (
	movesNever     moveKind = iota
	movesRoutinely          // logged at INFO
	movesOnFault            // logged at WARN
)

// reasons describes each Reason. A test keeps it equal to the table in ARCHITECTURE.md. The names appear in logs and
// metrics, so they must not change.
var reasons = [numReasons]struct {
	name      string
	moves     moveKind
	withholds []effect
	why       string // a description, for the log
}{
	NoLeader:      {"no-leader", movesRoutinely, nil, "a quorum has no leader"},
	QuorumLost:    {"quorum-lost", movesRoutinely, nil, "this node has lost a quorum"},
	BrokenLink:    {"broken-link", movesOnFault, nil, "another node reaches more nodes than this one"},
	Founding:      {"founding", movesRoutinely, nil, "a majority starts a new cluster"},
	StrayVoter:    {"stray-voter", movesOnFault, nil, "a voter has no replica"},
	AuditStuck:    {"audit-stuck", movesOnFault, nil, "the leader of the audit stream refuses all records"},
	Probation:     {"probation", movesRoutinely, []effect{lead, directGets, deliveries}, "the replica may be outdated"},
	MissedEdit:    {"missed-edit", movesRoutinely, nil, "the replica has missed an edit, and begins a probation"},
	ProbationOver: {"probation-over", movesRoutinely, nil, "a consumer has no leader after its probation"},
	Fence:         {"fence", movesOnFault, []effect{lead}, "the replica differs, and a better one should lead"},
	Differs:       {"differs", movesNever, []effect{directGets}, "the replica differs, and another is better"},
	Outvoted: {"outvoted", movesNever, []effect{deliveries},
		"enough replicas have answered to decide that it is wrong"},
	Healing:    {"healing", movesNever, []effect{applying}, "the replica is replaced, or merges the others"},
	Stranded:   {"stranded", movesNever, []effect{applying}, "the replica catches up without a leader"},
	Restore:    {"restore", movesNever, []effect{applying}, "the node receives a restore, and has no stream yet"},
	Damage:     {"damage", movesOnFault, nil, "the stream is frozen because of a damaged block"},
	StepOut:    {"step-out", movesOnFault, []effect{lead}, "this node is short of disk space"},
	WrongClock: {"wrong-clock", movesOnFault, []effect{lead}, "this node's clock is wrong"},
	LameDuck:   {"lame-duck", movesRoutinely, []effect{lead}, "this node stops in order"},
	Shutdown:   {"shutdown", movesRoutinely, []effect{lead}, "this node stops without a lame duck"},
}

func (r Reason) String() string { return reasons[r].name }
