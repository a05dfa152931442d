package leadership

// This file lists why the daemon moves a Raft leader (a step-down or a campaign) or withholds something from a
// replica. Callers pass a Reason with each such request, and the table here decides how it is logged and what is
// withheld: leading, applying the Raft log, answering direct gets, or deliveries by unreplicated consumers
// (effects.go).
//
// A replica "differs" if package compare has found that its messages are not those of its peers. It is on probation
// from its return until that comparison.

// A Reason says why the daemon moves a leader, or holds a replica back.
type Reason int

// reasonTable describes each Reason.
const (
	NoLeader Reason = iota
	QuorumLost
	BrokenLink
	Founding
	StrayVoter
	AuditStuck
	Probation
	MissedConfigUpdate
	ProbationOver
	Fence
	ReplicaDiffers
	Outvoted
	Resyncing
	Stranded
	Restore
	DamagedBlock
	LowDiskSpace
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

// reasonTable describes each Reason. A test keeps it equal to the table in ARCHITECTURE.md. The names appear in logs
// and metrics, so they must not change.
var reasonTable = [numReasons]struct {
	name      string
	moves     moveKind
	withholds []effect
	why       string // a description, for the log
}{
	NoLeader: {name: "no-leader", moves: movesRoutinely,
		why: "a quorum has no leader"},
	QuorumLost: {name: "quorum-lost", moves: movesRoutinely,
		why: "this node has lost a quorum"},
	BrokenLink: {name: "broken-link", moves: movesOnFault,
		why: "another node reaches more nodes than this one"},
	Founding: {name: "founding", moves: movesRoutinely,
		why: "a majority starts a new cluster"},
	// A Raft group still counts a peer that is not in the group's assignment.
	StrayVoter: {name: "stray-voter", moves: movesOnFault,
		why: "a voter has no replica"},
	AuditStuck: {name: "audit-stuck", moves: movesOnFault,
		why: "the leader of the audit stream refuses all records"},
	Probation: {name: "probation", moves: movesRoutinely, withholds: []effect{noLeading, noDirectGets, noDeliveries},
		why: "the replica may be outdated"},
	MissedConfigUpdate: {name: "missed-edit", moves: movesRoutinely,
		why: "the replica has missed a configuration update, and begins a probation"},
	ProbationOver: {name: "probation-over", moves: movesRoutinely,
		why: "a consumer has no leader after its probation"},
	// Fence, ReplicaDiffers and Outvoted each withhold one function from a replica that differs; Resyncing covers its
	// resync.
	Fence: {name: "fence", moves: movesOnFault, withholds: []effect{noLeading},
		why: "the replica differs, and a better one should lead"},
	ReplicaDiffers: {name: "differs", moves: movesNever, withholds: []effect{noDirectGets},
		why: "the replica differs, and another is better"},
	Outvoted: {name: "outvoted", moves: movesNever, withholds: []effect{noDeliveries},
		why: "enough replicas have answered to decide that it is wrong"},
	Resyncing: {name: "healing", moves: movesNever, withholds: []effect{noApplying},
		why: "the replica is replaced, or merges the others"},
	Stranded: {name: "stranded", moves: movesNever, withholds: []effect{noApplying},
		why: "the replica catches up without a leader"},
	Restore: {name: "restore", moves: movesNever, withholds: []effect{noApplying},
		why: "the node receives a restore, and has no stream yet"},
	// A frozen stream is blocked on this node until a restart repairs its files.
	DamagedBlock: {name: "damage", moves: movesOnFault,
		why: "the stream is frozen because of a damaged block"},
	LowDiskSpace: {name: "step-out", moves: movesOnFault, withholds: []effect{noLeading},
		why: "this node is short of disk space"},
	WrongClock: {name: "wrong-clock", moves: movesOnFault, withholds: []effect{noLeading},
		why: "this node's clock is wrong"},
	// The node shuts down gracefully, in nats-server's lame duck mode.
	LameDuck: {name: "lame-duck", moves: movesRoutinely, withholds: []effect{noLeading},
		why: "this node stops in order"},
	Shutdown: {name: "shutdown", moves: movesRoutinely, withholds: []effect{noLeading},
		why: "this node stops without a lame duck"},
}

func (r Reason) String() string { return reasonTable[r].name }
