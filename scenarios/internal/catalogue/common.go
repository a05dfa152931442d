// Package catalogue contains the steps, limits and claims that scenarios share. A scenario is a list of steps that
// are run against a cluster, and a claim is a statement about the run that a checker verifies from the recorded
// history.
//
// The subpackages define the scenario families other than the six core families. Those are in package scenarios,
// which also lists all scenarios.
package catalogue

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// Time limits that many claims share.
const (
	QuorumGrace      = 5 * time.Second  // for a node to notice that it has lost its quorum
	MaxWriteRecovery = 30 * time.Second // from regaining a quorum to the next write; allows an election or two
	MaxResponseWait  = 8 * time.Second  // until a client gets a response, even if it is an error
	strandedAfter    = 10 * time.Second // a client with no success this close to a window's end is stranded
	MaxShortageGap   = 15 * time.Second // longest write gap while a node is short of a resource
	// MaxMultiFaultGap is the longest write gap after consecutive faults. A split vote repeats an election of up to 9 s.
	MaxMultiFaultGap = 25 * time.Second
)

// MinPollHz is the minimum number of polls per second of a health endpoint.
const MinPollHz = 10.0

// CoreRate is the number of messages per second that each core NATS client sends.
const CoreRate = 10

// Limits for builds with fast failover. For comparison, an election that waits for nats-server's election timeout
// takes 4 to 9 s.
const (
	// FastKillGap is the longest time without a success after a node is killed or stopped.
	FastKillGap = 3 * time.Second
	// FastSilenceGap is the limit after a node is frozen or cut off, with [failover.ShortTimeout]; see
	// [AdjustForFailover].
	FastSilenceGap = 3800 * time.Millisecond
	// FastWriteRecovery replaces MaxWriteRecovery. Most of it allows for a daemon's start on a busy machine.
	FastWriteRecovery = 10 * time.Second
)

// LimitForBuild returns fast if the run's build has fast failover, and usual otherwise.
func LimitForBuild(r *engine.Run, fast, usual time.Duration) time.Duration {
	if r.FastFailover() {
		return fast
	}
	return usual
}

// AdjustForFailover adjusts a limit, given for [failover.ShortTimeout], to the run's --failover-after setting. That
// setting is how long a leader may be silent before it is replaced, so the limit grows by the same amount.
func AdjustForFailover(r *engine.Run, limit time.Duration) time.Duration {
	return limit + r.FailoverAfter() - failover.ShortTimeout
}

// Seconds converts a limit that may have a fraction of a second into a checker's parameter. [time.Duration.Seconds]
// rounds twice, which would show in the claim: it turns 1.14 s into 1.1400000000000001.
func Seconds(limit time.Duration) float64 { return float64(limit) / float64(time.Second) }

// UnderLoad is like [traffic.UnderLoad], but keeps the clients running until the claims have enough traffic to
// check.
func UnderLoad(clients []workload.Workload, steps ...engine.Step) []engine.Step {
	return traffic.UnderLoad(clients, append(slices.Clip(steps), waitfor.Traffic())...)
}

// AwaitInFlightReplies returns a step that waits for responses that a node sent before a fault hit it. Those responses
// must not be mistaken for evidence of a failover.
func AwaitInFlightReplies() engine.Step { return engine.Hold("answers in flight arrive", time.Second) }

// NoQuorumReasons is the reason that a node must report when it is not ready because it has no quorum.
var NoQuorumReasons = []string{"no quorum"}

// OrdersLeader selects the leader of the orders stream, to which the standard workload publishes.
func OrdersLeader() faults.Selector { return faults.Leader(traffic.OrdersReplicas) }

// OrdersFollower selects a follower of the orders stream.
func OrdersFollower() faults.Selector { return faults.Follower(traffic.OrdersReplicas) }

// FaultPhase is a part of a scenario during which one fault is active. It is delimited by two marks (named points
// in the history): Name and Name + "-end".
type FaultPhase struct {
	Name  string
	Fault faults.Constructor
	On    faults.Selector
}

// Phase returns a [FaultPhase].
func Phase(name string, fault faults.Constructor, on faults.Selector) FaultPhase {
	return FaultPhase{Name: name, Fault: fault, On: on}
}

// Window returns the time between the phase's marks.
func (p FaultPhase) Window() check.Window { return engine.Window(p.Name, p.Name+"-end") }

// Steps returns the steps of the phase. They inject the fault, run the steps in during, wait until the claims about
// the phase have their evidence, heal the fault, and wait for the cluster to converge and serve more operations.
func (p FaultPhase) Steps(during ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.Inject(p.Name, p.Fault, p.On), engine.Mark(p.Name)}, during, p.end())
}

// StepsFromInjection is like Steps, but the window begins before the injection. Use it for faults that take effect
// immediately, such as a kill.
func (p FaultPhase) StepsFromInjection(during ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.Mark(p.Name), engine.Inject(p.Name, p.Fault, p.On)}, during, p.end())
}

func (p FaultPhase) end() []engine.Step {
	return []engine.Step{
		waitfor.Evidence(p.Name + "-end"), engine.Mark(p.Name + "-end"), engine.Heal(p.Name),
		engine.Converge("after " + p.Name), engine.MoreOps(traffic.OpsBetween),
	}
}

// Writes is what [WritesContinue] demands of the publishes to the orders stream.
type Writes struct {
	Window   check.Window
	MaxGap   time.Duration // the longest time without an acknowledged publish; 0 for no limit
	MinAcked int           // with fewer acknowledged publishes, the claim is inconclusive
}

// WritesContinue claims that publishes to the orders stream keep succeeding during a window.
func WritesContinue(id string, want Writes) reports.Claim {
	maxGap := Seconds(want.MaxGap)
	return engine.Claim(id,
		fmt.Sprintf("Writes continue: the longest time without an acknowledged publish is below %g s.", maxGap),
		check.Availability{Window: want.Window, Kinds: []string{string(history.Publish)},
			Targets: []string{traffic.OrdersStream}, MaxGapSeconds: maxGap, MinOK: want.MinAcked})
}

// WritersRecover claims that every publisher and key-value client is served at the end of a window.
func WritersRecover(w check.Window) reports.Claim {
	return engine.Claim("no-client-stranded", "Every publisher and key-value client is served again.",
		check.ClientGaps{Window: w, Clients: []string{"pub", "kv"}, MinClients: traffic.Publishers + traffic.KVClients,
			EndSeconds: strandedAfter.Seconds()})
}

// RefusesWrites claims that no write is acknowledged during a window, and that clients get errors instead of waiting.
// text states the first half of that.
func RefusesWrites(id, text string, w check.Window) reports.Claim {
	return engine.Claim(id, text+" Clients get errors.",
		check.NoAck{Window: w, MinAttempts: 30, MaxSilenceSeconds: MaxResponseWait.Seconds()})
}

// NeverReady claims that c.Nodes never report ready during c.Window. If c demands a reason, NeverReady adds that to
// the text, because a failure quotes the text as what was expected.
func NeverReady(id, text string, c check.HealthCheck) reports.Claim {
	c.Probe = "ready"
	c.Want = check.WantNever200
	c.MinHz = MinPollHz
	if len(c.ReasonContains) > 0 {
		text += ` Its answer gives the reason "` + strings.Join(c.ReasonContains, `" or "`) + `".`
	}
	return engine.Claim(id, text, c)
}
