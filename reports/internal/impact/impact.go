// Package impact has what judges must know about a kind of fault beyond the traits in its record.
package impact

// Set is some impacts of a fault on its victims.
type Set uint

// Impacts.
const (
	Freezes          Set = 1 << iota // the server does not run, and its sockets stay open
	Isolates                         // it reaches no other server
	DelaysStop                       // it may be too slow to shut down
	AsksToLeave                      // it may exit cleanly without a SIGTERM
	SlowsSync                        // an fsync may seem to hang
	FakesSync                        // an fsync makes nothing durable
	DamagesFiles                     // any file may have wrong contents, also after the fault
	SwapsDisk                        // it finds the store of another node
	TakesDescriptors                 // it can open no file or socket
	TakesThreads                     // it can start no thread
	TakesMemory                      // it can allocate no memory
	ReplacesServer                   // another release may run afterwards
	EmptiesDisk                      // it starts again without any data
	CutsRoutes                       // it loses its routes to some other servers, or to all
	EntersLameDuck                   // it sends its clients away before it stops
	MovesLeader                      // a Raft group elects another leader, and no node stops

	none Set = 0
)

// byKind has a row for each fault and operator action on nodes. One that only hits the network, moves a
// clock or fails a disk may have none. Stored records are judged by these rows too.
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
	"oom-kill":           TakesMemory | TakesThreads,
	"out-of-descriptors": TakesDescriptors,
	"out-of-threads":     TakesThreads,

	"add-node":    none,
	"reload":      none,
	"step-down":   MovesLeader,
	"lame-duck":   AsksToLeave | EntersLameDuck,
	"peer-remove": AsksToLeave,
	"rollout":     AsksToLeave | EntersLameDuck | ReplacesServer,
	"upgrade":     AsksToLeave | ReplacesServer,
}

// definedAs has the kinds that records name otherwise than the catalogue.
var definedAs = map[string]string{"bit-flip": "damage", "truncate": "damage", "slow-sync": "slow-fsync"}

// Of returns the impacts of a kind of fault. An unknown kind has none.
func Of(kind string) Set {
	if name, ok := definedAs[kind]; ok {
		return byKind[name]
	}
	return byKind[kind]
}

// Has reports whether the set has one of some impacts.
func (s Set) Has(some Set) bool { return s&some != 0 }
