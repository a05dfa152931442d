// Package impact describes how each kind of fault affects a node. It supplements the traits that the history
// records with each fault (history.FaultTraits), for checkers and reports that need more detail.
package impact

// Set is a bit set of the effects that a fault has on its target nodes.
type Set uint

// The possible impacts. In the comments, "it" is the server on a target node.
const (
	Freezes             Set = 1 << iota // the server does not run, and its sockets stay open
	Isolates                            // it reaches no other server
	DelaysStop                          // it may be too slow to shut down
	AllowsCleanExit                     // it may exit cleanly without a SIGTERM
	SlowsSync                           // an fsync may seem to hang
	FakesSync                           // an fsync makes nothing durable
	DamagesFiles                        // any file may have wrong contents, also after the fault
	SwapsDisk                           // it finds the store of another node
	ExhaustsDescriptors                 // it can open no file or socket
	ExhaustsThreads                     // it can start no thread
	ExhaustsMemory                      // it can allocate no memory
	ReplacesServer                      // another release may run afterwards
	EmptiesDisk                         // it starts again without any data
	CutsRoutes                          // it loses its routes to some other servers, or to all
	EntersLameDuck                      // it sends its clients away before it stops
	MovesLeader                         // a Raft group elects another leader, and no node stops

	none Set = 0
)

// byKind has an entry for each fault and operator action that targets nodes. A fault that only affects the
// network, moves a clock or fails a disk may be omitted. The table is also used to check stored histories, so a
// change to it can change their verdicts.
var byKind = map[string]Set{
	"kill":    none,
	"stop":    none,
	"restart": none,
	"pause":   Freezes | DelaysStop,

	"isolate":    Isolates | CutsRoutes,
	"partition":  CutsRoutes,
	"cut-routes": CutsRoutes,

	"wipe":          EmptiesDisk,
	"kill-and-wipe": EmptiesDisk,
	"power-failure": none,
	"crash":         none,
	"torn-write":    DamagesFiles,
	"damage":        DamagesFiles,
	"lying-fsync":   DamagesFiles | FakesSync,
	"slow-fsync":    DelaysStop | SlowsSync,
	"slow-read":     DelaysStop,
	"wrong-disk":    SwapsDisk,

	"limit-cpu":          DelaysStop,
	"oom-kill":           ExhaustsMemory | ExhaustsThreads,
	"out-of-descriptors": ExhaustsDescriptors,
	"out-of-threads":     ExhaustsThreads,

	"add-node":    none,
	"reload":      none,
	"step-down":   MovesLeader,
	"lame-duck":   AllowsCleanExit | EntersLameDuck,
	"peer-remove": AllowsCleanExit,
	"rollout":     AllowsCleanExit | EntersLameDuck | ReplacesServer,
	"upgrade":     AllowsCleanExit | ReplacesServer,
}

// catalogueKind maps a kind as recorded in a history to its name in the fault catalogue, where the two differ.
var catalogueKind = map[string]string{"bit-flip": "damage", "truncate": "damage", "slow-sync": "slow-fsync"}

// Of returns the impacts of a kind of fault. An unknown kind has none.
func Of(kind string) Set {
	if name, ok := catalogueKind[kind]; ok {
		return byKind[name]
	}
	return byKind[kind]
}

// Has reports whether s contains at least one of impacts.
func (s Set) Has(impacts Set) bool { return s&impacts != 0 }
