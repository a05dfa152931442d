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

// Args are the parameters that timelines draw, of all verbs together. The catalogue says what they
// mean.
type Args struct {
	Link      string          `json:"link,omitempty"`
	Direction string          `json:"direction,omitempty"`
	Delay     faults.Duration `json:"delay,omitempty"`
	Jitter    faults.Duration `json:"jitter,omitempty"`
	Loss      float64         `json:"loss,omitempty"`
	Offset    faults.Duration `json:"offset,omitempty"`
	Restart   bool            `json:"restart,omitempty"`

	File         string           `json:"file,omitempty"`
	Pick         *int             `json:"pick,omitempty"`
	Graceful     bool             `json:"graceful,omitempty"`
	Write        int              `json:"write,omitempty"`
	Within       *faults.Duration `json:"within,omitempty"`
	PowerFailure bool             `json:"power_failure,omitempty"`
	Keep         *int             `json:"keep,omitempty"`
}

// AllLinks is the link of a network fault that hits clients too.
const AllLinks = "all"

// JSON returns the arguments of a step; nil for none.
func (a Args) JSON() json.RawMessage {
	b, err := json.Marshal(a)
	if err != nil || a == (Args{}) { // these types cannot fail
		return nil
	}
	return b
}

// ArgsOf returns those arguments of a step that timelines draw.
func ArgsOf(step engine.StepSpec) (a Args) {
	_ = json.Unmarshal(step.Args, &a) // the definition checks them
	return a
}

// Usual returns the parameters that a verb has in every timeline. They are harsher than its defaults,
// because a timeline is short.
func Usual(verb string) Args {
	const ms = faults.Duration(time.Millisecond)
	switch verb {
	case "crash":
		return Args{Within: new(faults.Duration(0))} // later faults do not wait for it
	case "reset-connections":
		return Args{Link: AllLinks}
	case "latency":
		return Args{Link: AllLinks, Direction: "both", Delay: 60 * ms, Jitter: 20 * ms, Loss: 3}
	case "slow-fsync":
		return Args{Delay: 500 * ms, Jitter: 500 * ms}
	}
	return Args{Restart: needsRestart(verb)}
}

// needsRestart reports whether a fault fails a disk, and can restart the server afterwards, as an operator would.
func needsRestart(verb string) bool {
	d, _ := faults.Lookup(verb)
	return slices.ContainsFunc(d.Parameters(), func(p faults.Parameter) bool { return p.Name == "restart" }) &&
		Traits(engine.StepSpec{Verb: verb}).Has(history.FaultFailsDisk)
}

// pairs are files that nats-server writes one after the other and that belong together. A crash
// between the two has found more bugs than any other fault. The names with a star are the Raft logs of
// streams, consumers and the meta group, and the blocks of streams. A purge renames "msgs__". The empty
// name stands for any file.
var pairs = []string{"meta.inf", "meta.sum", "index.db", ".blk", "snap", "tav.idx", "peers.idx", "o.dat",
	"/S-R*.blk", "/C-R*.blk", "/_meta_/*.blk", "/streams/*.blk", "/streams/", "msgs__", ""}

const usersBlocks = "/BUS/streams/*.blk"

// checked are parts of the names of files that have checksums. Messages are damaged most often.
var checked = []string{".blk", "/streams/*.blk", usersBlocks, "/_meta_/msgs/", "/snapshots/", "/meta.",
	"/index.db", "/access/"}

// drawArgs draws the parameters of a fault. With power false no crash is a power failure.
func drawArgs(rng *rand.Rand, verb string, power bool) Args {
	a, keep := Usual(verb), pick(rng, []int{0, 50, 100})
	switch verb {
	case "power-failure":
		a.Keep = &keep
	case "crash":
		a.File, a.Write = pick(rng, pairs), 1+rng.IntN(1+rng.IntN(20))
		if a.File == "msgs__" { // a purge has few steps
			a.Write = 1 + a.Write%4
		}
		if power && rng.IntN(2) == 0 {
			a.PowerFailure, a.Keep = true, new(min(keep, 50))
		}
	case "clock-forward", "clock-back":
		a.Offset = faults.Duration(10*time.Second + upTo(rng, 2*time.Hour).Truncate(time.Second))
	case "damage":
		a.File, a.Pick, a.Graceful = pick(rng, checked), new(rng.IntN(1<<30)), rng.IntN(2) == 0
		if a.Graceful && rng.IntN(2) == 0 { // a fast start postpones the check of these
			a.File = usersBlocks
		}
	case "isolate":
		if rng.IntN(4) > 0 { // otherwise it is much like partition
			a.Link = AllLinks
		}
	}
	return a
}

// drawCorruption draws the parameters of any damage to any file.
func drawCorruption(rng *rand.Rand) json.RawMessage {
	return fmt.Appendf(nil, `{"how":%q,"file":%q,"pick":%d,"graceful":%t}`,
		pick(rng, []string{"bit-flip", "truncate", "remove"}), cmp.Or(pick(rng, pairs), ".blk"), 1+rng.IntN(1<<30),
		rng.IntN(2) == 0)
}
