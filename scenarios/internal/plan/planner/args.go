package planner

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file picks the parameters of the faults in a timeline, which is a random schedule whose faults may overlap. A
// verb is the name of a fault. A timeline is reproduced from its seed, so adding, removing or reordering a random call
// here changes what every stored seed replays.

// Args is the union of the fault parameters that timelines set. Each verb uses only some of them.
// Package faults documents their meaning.
type Args struct {
	Link      string          `json:"link,omitempty"` // the connections that a network fault affects
	Direction string          `json:"direction,omitempty"`
	Delay     faults.Duration `json:"delay,omitempty"`
	Jitter    faults.Duration `json:"jitter,omitempty"`
	Loss      float64         `json:"loss,omitempty"`   // packet loss in percent
	Offset    faults.Duration `json:"offset,omitempty"` // how far the clock jumps
	Restart   bool            `json:"restart,omitempty"`

	File         string           `json:"file,omitempty"` // a path pattern
	Pick         *int             `json:"pick,omitempty"` // chooses the file to damage, and the place in it
	Graceful     bool             `json:"graceful,omitempty"`
	Write        int              `json:"write,omitempty"` // the number of the write at which to crash
	Within       *faults.Duration `json:"within,omitempty"`
	PowerFailure bool             `json:"power_failure,omitempty"`
	Keep         *int             `json:"keep,omitempty"` // percent of unsynced data that survives
}

// AllLinks is the Args.Link value that makes a network fault affect client connections too.
const AllLinks = "all"

// JSON encodes a as a step's arguments. It returns nil if no field is set.
func (a Args) JSON() json.RawMessage {
	b, err := json.Marshal(a)
	if err != nil || a == (Args{}) { // marshaling these field types cannot fail
		return nil
	}
	return b
}

// ArgsOf decodes a step's arguments, ignoring any that Args has no field for.
func ArgsOf(step engine.StepSpec) (a Args) {
	_ = json.Unmarshal(step.Args, &a) // the verb's definition reports invalid arguments
	return a
}

// BaseArgs returns the parameters that a timeline starts from for a verb. They are harsher than the
// verb's defaults, because a timeline is short.
func BaseArgs(verb string) Args {
	const ms = faults.Duration(time.Millisecond)
	switch verb {
	case "crash":
		return Args{Within: new(faults.Duration(0))} // do not delay later faults by waiting for the crash
	case "reset-connections":
		return Args{Link: AllLinks}
	case "latency":
		return Args{Link: AllLinks, Direction: "both", Delay: 60 * ms, Jitter: 20 * ms, Loss: 3}
	case "slow-fsync":
		return Args{Delay: 500 * ms, Jitter: 500 * ms}
	}
	return Args{Restart: needsRestart(verb)}
}

// needsRestart reports whether verb is a disk failure with a "restart" parameter, which restarts
// the server after the fault as an operator would.
func needsRestart(verb string) bool {
	d, _ := faults.Lookup(verb)
	return slices.ContainsFunc(d.Parameters(), func(p faults.Parameter) bool { return p.Name == "restart" }) &&
		Traits(engine.StepSpec{Verb: verb}).Has(history.FaultFailsDisk)
}

// crashFiles are path patterns that select the file at whose write a crash is injected. nats-server
// writes related files one after another, such as meta.inf and meta.sum, and a crash in between
// leaves them inconsistent.
//
// tav.idx holds a Raft node's term and vote, peers.idx its peers, and o.dat a consumer's state.
//
// The patterns with a star match the Raft logs of streams, of consumers and of the meta group, and
// the message blocks of streams. "msgs__" matches the directories that a purge renames. The empty
// pattern matches any file.
var crashFiles = []string{"meta.inf", "meta.sum", "index.db", ".blk", "snap", "tav.idx", "peers.idx", "o.dat",
	"/S-R*.blk", "/C-R*.blk", "/_meta_/*.blk", "/streams/*.blk", "/streams/", "msgs__", ""}

// clientStreamBlocks matches the message blocks of the streams in BUS, the clients' account.
const clientStreamBlocks = "/BUS/streams/*.blk"

// checksummedFiles are path patterns of files that have checksums. Several patterns match message
// blocks, so those are damaged most often.
var checksummedFiles = []string{".blk", "/streams/*.blk", clientStreamBlocks, "/_meta_/msgs/", "/snapshots/", "/meta.",
	"/index.db", "/access/"}

// drawArgs picks random parameters for a fault. A crash may include a power failure only if
// allowPowerFailure is set.
func drawArgs(rng *rand.Rand, verb string, allowPowerFailure bool) Args {
	a := BaseArgs(verb)
	// keep is the percentage of unsynced data that survives a power failure. Moving this call into the cases that use
	// it would change what stored seeds replay.
	keep := pick(rng, []int{0, 50, 100})
	switch verb {
	case "power-failure":
		a.Keep = &keep
	case "crash":
		a.File = pick(rng, crashFiles)
		a.Write = 1 + rng.IntN(1+rng.IntN(20)) // crash at this write, more often an early one
		if a.File == "msgs__" {                // a purge makes only a few writes
			a.Write = 1 + a.Write%4
		}
		if allowPowerFailure && rng.IntN(2) == 0 {
			a.PowerFailure, a.Keep = true, new(min(keep, 50))
		}
	case "clock-forward", "clock-back":
		a.Offset = faults.Duration(10*time.Second + upTo(rng, 2*time.Hour).Truncate(time.Second))
	case "damage":
		a.File = pick(rng, checksummedFiles)
		a.Pick = new(rng.IntN(1 << 30))
		a.Graceful = rng.IntN(2) == 0
		if a.Graceful && rng.IntN(2) == 0 { // after a graceful stop, membershipd verifies these blocks late
			a.File = clientStreamBlocks
		}
	case "isolate":
		if rng.IntN(4) > 0 { // without client links, isolate is much like partition
			a.Link = AllLinks
		}
	}
	return a
}

// drawCorruption picks parameters for the damage fault that flip a bit in a file, truncate it or
// remove it, whether or not the file has checksums.
func drawCorruption(rng *rand.Rand) json.RawMessage {
	return fmt.Appendf(nil, `{"how":%q,"file":%q,"pick":%d,"graceful":%t}`,
		pick(rng, []string{"bit-flip", "truncate", "remove"}), cmp.Or(pick(rng, crashFiles), ".blk"), 1+rng.IntN(1<<30),
		rng.IntN(2) == 0)
}
