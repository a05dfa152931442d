package plan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// This file validates each step of a plan against the topology, the streams and consumers that will exist (objects),
// and the steps that run before it.
//
// A step's Verb is either in the catalogue of package faults, which has faults and operator actions, or a command of
// the engine, such as a wait.

// Verbs whose validity depends on other parts of the plan.
const (
	createConsumer = "create-consumer"
	backupStream   = "backup-stream"
	deleteConsumer = "delete-consumer"
	deleteStream   = "delete-stream"
	peerRemove     = "peer-remove"
	reload         = "reload"
)

// checkSteps adds the mistakes in the plan's steps to ms.
func (p Plan) checkSteps(ms *Mistakes, objects []planner.Object) {
	before := len(*ms)
	top := p.Layout()
	for i := range p.Steps {
		ms.add(InSteps, i, p.checkStep(i, objects, top))
	}
	if len(*ms) == before { // otherwise Compile would report the same mistakes again
		_, err := engine.Compile(p.Steps)
		ms.add(InSteps, 0, err)
	}
}

func (p Plan) checkStep(i int, objects []planner.Object, top cluster.Topology) error {
	s := p.Steps[i]
	switch d, ok := faults.Lookup(s.Verb); {
	case d.On == faults.OnApp && p.App == nil:
		return fmt.Errorf("%s is a fault on an application, but the file has no 'app'", s.Verb)
	case d.On == faults.OnApp:
		_, err := p.App.SelectInstances(s.Target.App)
		return err
	case ok: // a fault or an operator action
		return p.checkFault(i, d, objects, top)
	case s.Verb == verb.Mark && (s.Label == faultsStartMark || s.Label == faultsEndMark):
		return fmt.Errorf("the run sets the mark %s itself: choose another label", s.Label)
	case s.Verb == verb.WaitOps:
		return p.checkHasWriter(s.Target.Stream)
	case s.Verb == verb.KillAll || s.Verb == verb.StopAll:
		return p.checkFollowed(i, verb.Start)
	case s.Verb == verb.PauseClients:
		return p.checkFollowed(i, verb.ResumeClients)
	}
	return p.checkNames(i, objects)
}

// checkFault validates step i, a fault or operator action with the definition d, and returns the first error.
func (p Plan) checkFault(i int, d faults.Definition, objects []planner.Object, top cluster.Topology) error {
	s := p.Steps[i]
	if err := p.checkNames(i, objects); err != nil {
		return err
	}
	if err := d.Check(p.targetOf(i), s.Args, top); err != nil {
		return err
	}
	if err := p.checkRequired(s); err != nil {
		return err
	}
	if err := p.checkOrder(i, top); err != nil {
		return err
	}
	if err := checkReload(s); err != nil {
		return err
	}
	if err := p.checkPlacement(s); err != nil {
		return err
	}
	if err := p.checkPeerRemove(s, objects); err != nil {
		return err
	}
	return p.checkNotDeleted(i)
}

// checkFollowed returns an error unless a step with the verb undoVerb follows step i. Without that step the run could
// not recover, and the claims would blame the cluster.
func (p Plan) checkFollowed(i int, undoVerb string) error {
	if slices.ContainsFunc(p.Steps[i:], func(s engine.StepSpec) bool { return s.Verb == undoVerb }) {
		return nil
	}
	return fmt.Errorf("%s needs a later %s, or the run cannot recover", p.Steps[i].Verb, undoVerb)
}

// checkHasWriter returns an error if no workload writes to stream, because a wait for its writes would never end.
func (p Plan) checkHasWriter(stream string) error {
	if stream == "" || slices.ContainsFunc(p.Workloads, func(w load.Spec) bool { return w.To == stream }) {
		return nil
	}
	return fmt.Errorf("no test client writes to %s, so the wait would never end", stream)
}

// targetOf returns the target of step i. A step that refers to an earlier step with Of inherits that step's target.
func (p Plan) targetOf(i int) faults.Target {
	s := p.Steps[i]
	at := slices.IndexFunc(p.Steps[:i], func(x engine.StepSpec) bool { return s.Of != "" && x.Label == s.Of })
	if at < 0 {
		return s.Target
	}
	return p.targetOf(at)
}

// stepsBefore returns the steps that start before step i, in the order in which they start. Steps normally run in list
// order, but consecutive steps that have an At time form a timeline, within which they start in order of At. For
// example, in the list [A, B at 5s, C at 1s, D], the steps before B are A and C.
func (p Plan) stepsBefore(i int) []engine.StepSpec {
	startsAt := p.Steps[i].At
	if startsAt == nil {
		return inStartOrder(p.Steps[:i])
	}
	first, last := i, i // the bounds of the timeline that contains step i
	for first > 0 && p.Steps[first-1].At != nil {
		first--
	}
	for last+1 < len(p.Steps) && p.Steps[last+1].At != nil {
		last++
	}
	ordered := inStartOrder(p.Steps[:last+1])
	end := first
	for end < last && *ordered[end].At < *startsAt {
		end++
	}
	return ordered[:end]
}

// inStartOrder returns a copy of steps in which each timeline is sorted by At.
func inStartOrder(steps []engine.StepSpec) []engine.StepSpec {
	steps = slices.Clone(steps)
	for first := 0; first < len(steps); {
		end := first
		for end < len(steps) && steps[end].At != nil {
			end++
		}
		slices.SortStableFunc(steps[first:end], func(a, b engine.StepSpec) int { return cmp.Compare(*a.At, *b.At) })
		first = end + 1
	}
	return steps
}

// checkNames returns an error if step i targets an account, stream or consumer that does not exist. If the plan has an
// application, only the account is checked, because the application may create any stream or consumer.
func (p Plan) checkNames(i int, objects []planner.Object) error {
	s := p.Steps[i]
	t := s.Target
	if t.Stream == "" {
		return nil
	}
	if err := p.checkAccount(t.Account); err != nil {
		return err
	}
	if p.App != nil {
		return nil
	}
	if err := checkStream(t, objects); err != nil {
		return err
	}
	if t.Consumer == "" || s.Verb == createConsumer {
		return nil
	}
	var known []string
	for _, o := range objects {
		if o.Consumer != "" && o.Domain == t.Domain && o.Account == cmp.Or(t.Account, p.account()) {
			known = append(known, o.Stream+"/"+o.Consumer)
		}
	}
	for _, x := range p.stepsBefore(i) {
		if x.Verb == createConsumer {
			known = append(known, x.Target.Stream+"/"+x.Target.Consumer)
		}
	}
	if name := t.Stream + "/" + t.Consumer; !slices.Contains(known, name) {
		return unknownNameError("consumer", name, known)
	}
	return nil
}

// checkRequired returns an error if a step needs another kind of server, or access to the system account that the
// configuration does not provide.
func (p Plan) checkRequired(s engine.StepSpec) error {
	needs := requirementsOf(s)
	config := p.Config
	kind := p.ServerKind()
	switch {
	case needs.Only != "" && kind != "" && needs.Only != kind:
		return fmt.Errorf("%s needs %s, but the server is %s", s.Verb, needs.Only, kind)
	case !needs.System || config == nil: // only the user's own configuration can lack a system account user
	case config.Token != "":
		return fmt.Errorf("%s needs a user of the system account, but a server with token authentication has no users",
			s.Verb)
	// With credentials files, the configuration must name a system account and come with a login for it.
	case config.Credentials != "" && config.System == "":
		return fmt.Errorf("%s needs a system account, but the configuration has none", s.Verb)
	case config.Credentials != "" && config.Logins[config.System] == "":
		return fmt.Errorf("%s needs a user of the system account: add cluster.system_credentials", s.Verb)
	}
	return nil
}

// checkOrder returns an error if step i lacks a prerequisite: a restore needs an earlier backup, a member can be added
// again only after a peer-remove, and a spare node (one that is in the topology but not yet in the cluster) must be
// added before it is targeted.
func (p Plan) checkOrder(i int, top cluster.Topology) error {
	s := p.Steps[i]
	needs := requirementsOf(s)
	addedNodes := needs.Nodes
	targetsSpareNode := checkJoined(s.Target.Nodes, nil, top) != nil
	// Most steps have no prerequisite, and need no search through the earlier steps.
	if !needs.Backup && len(addedNodes) == 0 && !targetsSpareNode {
		return nil
	}
	earlier := p.stepsBefore(i)

	backsUpTarget := func(x engine.StepSpec) bool { return x.Verb == backupStream && x.Target.Group() == s.Target.Group() }
	if needs.Backup && !slices.ContainsFunc(earlier, backsUpTarget) {
		return fmt.Errorf("%s needs an earlier %s of %s", s.Verb, backupStream, s.Target.Stream)
	}

	followsPeerRemove := slices.ContainsFunc(earlier, func(x engine.StepSpec) bool { return x.Verb == peerRemove })
	for _, id := range addedNodes {
		if node, _ := top.Node(id); !node.Spare && !followsPeerRemove {
			return fmt.Errorf("%s is a member already: give the new node another name", id)
		}
	}

	joined := addedNodes
	for _, x := range earlier {
		joined = slices.Concat(joined, requirementsOf(x).Nodes)
	}
	return checkJoined(s.Target.Nodes, joined, top)
}

// checkReload rejects a reload step that changes settings which the harness controls.
func checkReload(s engine.StepSpec) error {
	var args struct{ Set, Config cluster.Settings }
	if s.Verb != reload || json.Unmarshal(s.Args, &args) != nil {
		return nil //nolint:nilerr // the step's definition reports wrong parameters
	}
	if err := natsconf.CheckChanges(args.Set); err != nil {
		return err
	}
	return checkConfined(args.Config)
}

// checkJoined returns an error if ids contains a spare node that is not in joined.
func checkJoined(ids, joined []cluster.NodeID, top cluster.Topology) error {
	for _, id := range ids {
		if n, _ := top.Node(id); n.Spare && !slices.Contains(joined, id) {
			return fmt.Errorf("%s is not in the cluster yet: add-node must come first", id)
		}
	}
	return nil
}
