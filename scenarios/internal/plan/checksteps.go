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

// Verbs with rules that only the whole plan can check.
const (
	createConsumer = "create-consumer"
	backupStream   = "backup-stream"
	deleteConsumer = "delete-consumer"
	deleteStream   = "delete-stream"
	peerRemove     = "peer-remove"
	reload         = "reload"
)

func (p Plan) checkSteps(ms *Mistakes, objects []planner.Object) {
	before, top := len(*ms), p.Layout()
	for i := range p.Steps {
		ms.add(InSteps, i, p.checkStep(i, objects, top))
	}
	if len(*ms) == before { // it would repeat them
		_, err := engine.Compile(p.Steps)
		ms.add(InSteps, 0, err)
	}
}

func (p Plan) checkStep(i int, objects []planner.Object, top cluster.Topology) error {
	s := p.Steps[i]
	switch d, ok := faults.Lookup(s.Verb); {
	case d.On == faults.OnApp && p.App == nil:
		return fmt.Errorf("%s is a fault on an application, and the file has no 'app'", s.Verb)
	case d.On == faults.OnApp:
		_, err := p.App.Select(s.Target.App)
		return err
	case ok:
		return cmp.Or(p.checkNames(i, objects), d.Check(p.aimOf(i), s.Args, top), p.checkRequired(s),
			p.checkOrder(i, top), checkReload(s), p.checkRoom(s), p.checkRemoved(s, objects), p.checkNotDeleted(i))
	case s.Verb == verb.Mark && (s.Label == firstMark || s.Label == lastMark):
		return fmt.Errorf("the run sets the mark %s itself: choose another label", s.Label)
	case s.Verb == verb.WaitOps:
		return p.checkWritten(s.Target.Stream)
	case s.Verb == verb.KillAll || s.Verb == verb.StopAll:
		return p.checkFollowed(i, verb.Start)
	case s.Verb == verb.PauseClients:
		return p.checkFollowed(i, verb.ResumeClients)
	}
	return p.checkNames(i, objects)
}

// checkFollowed refuses a step that nothing undoes: the claims would blame the cluster for it.
func (p Plan) checkFollowed(i int, by string) error {
	if slices.ContainsFunc(p.Steps[i:], func(s engine.StepSpec) bool { return s.Verb == by }) {
		return nil
	}
	return fmt.Errorf("%s needs a later %s, or the run cannot recover", p.Steps[i].Verb, by)
}

// checkWritten refuses a wait for writes that no client makes.
func (p Plan) checkWritten(stream string) error {
	if stream == "" || slices.ContainsFunc(p.Workloads, func(w load.Spec) bool { return w.To == stream }) {
		return nil
	}
	return fmt.Errorf("no test client writes to %s, so the wait would never end", stream)
}

// aimOf is the target of a step. One that names an earlier step has the nodes of that one.
func (p Plan) aimOf(i int) faults.Target {
	s := p.Steps[i]
	at := slices.IndexFunc(p.Steps[:i], func(x engine.StepSpec) bool { return s.Of != "" && x.Label == s.Of })
	if at < 0 {
		return s.Target
	}
	return p.aimOf(at)
}

// earlier lists the steps that begin before one.
func (p Plan) earlier(i int) (steps []engine.StepSpec) {
	first, last := i, i // of its time line
	for at := p.Steps[i].At; at != nil && first > 0 && p.Steps[first-1].At != nil; {
		first--
	}
	for at := p.Steps[i].At; at != nil && last+1 < len(p.Steps) && p.Steps[last+1].At != nil; {
		last++
	}
	steps = slices.Clip(p.Steps[:first])
	for _, s := range p.Steps[first : last+1] {
		if s.At != nil && *s.At < *p.Steps[i].At {
			steps = append(steps, s)
		}
	}
	return steps
}

// checkNames returns an error if a step aims at an account, a stream or a consumer that does not
// exist. An application may create any stream or consumer.
func (p Plan) checkNames(i int, objects []planner.Object) error {
	s := p.Steps[i]
	t := s.Target
	if t.Stream == "" {
		return nil
	}
	if err := p.checkAccount(t.Account); err != nil || p.App != nil {
		return err
	}
	if err := checkStream(t, objects); err != nil || t.Consumer == "" || s.Verb == createConsumer {
		return err
	}
	var known []string
	for _, o := range objects {
		if o.Consumer != "" && o.Domain == t.Domain && o.Account == cmp.Or(t.Account, p.account()) {
			known = append(known, o.Stream+"/"+o.Consumer)
		}
	}
	for _, x := range p.earlier(i) {
		if x.Verb == createConsumer {
			known = append(known, x.Target.Stream+"/"+x.Target.Consumer)
		}
	}
	if name := t.Stream + "/" + t.Consumer; !slices.Contains(known, name) {
		return unknown("consumer", name, known)
	}
	return nil
}

// checkRequired returns an error if the server or its configuration cannot take a step.
func (p Plan) checkRequired(s engine.StepSpec) error {
	r, c, kind := requires(s), p.Config, p.ServerKind()
	switch {
	case r.Only != "" && kind != "" && r.Only != kind:
		return fmt.Errorf("%s needs %s, and the server is %s", s.Verb, r.Only, kind)
	case !r.System || c == nil:
	case c.Token != "":
		return fmt.Errorf("%s needs a user of the system account, and a server with a token has no users", s.Verb)
	case c.Credentials != "" && c.System == "":
		return fmt.Errorf("%s needs a system account, and the configuration has none", s.Verb)
	case c.Credentials != "" && c.Logins[c.System] == "":
		return fmt.Errorf("%s needs a user of the system account: add cluster.system_credentials", s.Verb)
	}
	return nil
}

// checkOrder returns an error if a step needs one that does not come before it.
func (p Plan) checkOrder(i int, top cluster.Topology) error {
	s := p.Steps[i]
	if r := requires(s); !r.Backup && len(r.Nodes) == 0 && checkJoined(s.Target.Nodes, nil, top) == nil {
		return nil
	}
	earlier := p.earlier(i)
	if requires(s).Backup && !slices.ContainsFunc(earlier, func(x engine.StepSpec) bool {
		return x.Verb == backupStream && x.Target.Group() == s.Target.Group()
	}) {
		return fmt.Errorf("%s needs an earlier %s of %s", s.Verb, backupStream, s.Target.Stream)
	}
	joined := requires(s).Nodes
	for _, id := range joined {
		n, _ := top.Node(id)
		if !slices.ContainsFunc(earlier, func(x engine.StepSpec) bool { return x.Verb == peerRemove }) && !n.Spare {
			return fmt.Errorf("%s is a member already: give the new node another name", id)
		}
	}
	for _, x := range earlier {
		joined = slices.Concat(joined, requires(x).Nodes)
	}
	return checkJoined(s.Target.Nodes, joined, top)
}

// checkReload refuses settings that belong to the test.
func checkReload(s engine.StepSpec) error {
	var args struct{ Set, Config cluster.Settings }
	if s.Verb != reload || json.Unmarshal(s.Args, &args) != nil {
		return nil //nolint:nilerr // the step's definition reports wrong parameters
	}
	return cmp.Or(natsconf.CheckChanges(args.Set), checkConfined(args.Config))
}

func checkJoined(ids, joined []cluster.NodeID, top cluster.Topology) error {
	for _, id := range ids {
		if n, _ := top.Node(id); n.Spare && !slices.Contains(joined, id) {
			return fmt.Errorf("%s is not in the cluster yet: add-node must come first", id)
		}
	}
	return nil
}
