package explore

import (
	"bytes"
	"context"
	"io"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/exits"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/simulation"
	"github.com/unibus/unibus/sut/cluster/simulation/control"
)

// This file makes the explorer report servers that exited in a simulated run although no fault ended them, for
// example after a panic. check.Exits finds such exits in the history, the harness's record of the run.

// failExits adds one failure for each cause of unplanned server exits. A failure's detail is the checker's full
// text for that cause, and its cause is the text without the details of this run.
func (r *Result) failExits(checker check.Exits, h *history.History) {
	// The checker's reason has one part for each cause, which begins with the cause's sentence. Split it there.
	causes := checker.Causes(h)
	reason := check.Judge(checker, h).Reason
	for i, cause := range causes {
		part := reason
		if i+1 < len(causes) {
			part, _, _ = strings.Cut(reason, causes[i+1].Sentence)
		}
		reason = reason[len(part):]
		r.fail(engine.ExitsClaim, cause.Code,
			symptom{detail: strings.TrimSpace(part), cause: strings.TrimSuffix(cause.Sentence, "."),
				identity: Identity{Facts: cause.Ending, Object: cause.Frame, Quote: cause.Said}})
	}
}

// exitsSoFar builds a history of the faults and server exits of a run that was aborted before the harness wrote
// its history. The faults come from j, the explorer's own record of what it injected.
func exitsSoFar(ctx context.Context, w *simulation.World, j journal) (*history.History, error) {
	h := &history.History{Start: simulation.Epoch, Events: j.events()}
	for i := range h.Events {
		h.Events[i].At -= h.Start.UnixNano() // a history's times count from its start
	}
	for _, m := range simulated.NodesOf(w) {
		events, err := exits.Events(ctx, machineNode{m: m}, h.Start)
		if err != nil {
			return nil, err
		}
		h.Events = append(h.Events, events...)
	}
	return h, nil
}

// machineNode adapts a simulated machine to cluster.Node. It implements only the methods that [exits.Events]
// calls.
type machineNode struct {
	cluster.Node // nil; any other method panics
	m            *simulation.Machine
}

func (n machineNode) ID() cluster.NodeID { return cluster.NodeID(n.m.Name) }

func (n machineNode) Exits(ctx context.Context) ([]cluster.Exit, error) {
	return control.Exits.Call(ctx, n.m, agent.None{})
}

func (n machineNode) Logs(context.Context) (io.ReadCloser, error) {
	b, err := n.m.Root.Read(n.m.LogFile)
	return io.NopCloser(bytes.NewReader(b)), err
}
