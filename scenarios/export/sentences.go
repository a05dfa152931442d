package export

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// Bundles written up to commit a09a63c record each step only as an English sentence. This file parses those sentences
// back into steps, so that old bundles can still be exported.
//
// For example, "inject kill-1 on leader of BUS/ORDERS" becomes a step with the label "kill-1" whose target is the
// leader of the stream ORDERS.

// sentencePatterns pairs each verb with a pattern for its sentence; the first match wins. The list needs no additions,
// because later bundles record steps as data. A fault's sentence does not have its verb, which comes from the event at
// which the fault took effect.
var sentencePatterns = [][2]string{
	{verb.Start, `start all nodes`},
	{verb.Form, `start the nodes in turn until they form a cluster`},
	{verb.StartClients, `start clients: (?P<clients>.*)`},
	{verb.Start, `start (?P<nodes>\S+)`},
	{verb.Start, `start (?P<nodes>.+), (?P<for>\S+) apart`},
	{verb.KillAll, `stop all nodes with SIGKILL`},
	{verb.StopAll, `stop all nodes with SIGTERM`},
	{verb.Converge, `(?:converge: |settle for up to |wait until ready: |wait until every /healthz is 200|wait up to ).*`},
	{verb.ResumeClients, `resume the clients`},
	{verb.PauseClients, `pause the clients`},
	{verb.Scale, `change (?P<stream>\S+) from R(?P<from>\d) to R(?P<to>\d)`},
	{verb.WaitOps, `wait for (?P<count>\d+) more operations(?: on .*)?`},
	{"", `inject (?P<label>[a-z0-9-]+) on (?P<on>.+)`},
	{verb.Choose, `choose the (?P<label>[a-z0-9-]+): (?P<on>.+)`},
	{verb.Heal, `heal (?P<of>[a-z0-9-]+)`},
	{verb.Lead, `(?:try to )?make the node of (?P<of>\S+) the leader of (?P<streams>.+)`},
	{verb.Wait, `(?P<label>.+) for (?P<for>[0-9][0-9a-zµ.]*)`},
	{verb.Inspect, `(?:mark|inspect|record who leads|(?:stop the clients and )?read everything back).*`},
}

// fromSentence parses the step at the given index of h.Events. The result's Verb is "" if the sentence is unknown.
func fromSentence(h *history.History, event int) engine.StepSpec {
	for _, sentence := range sentencePatterns {
		verbName, expr := sentence[0], sentence[1]
		pattern := regexp.MustCompile("^" + expr + "$")
		m := pattern.FindStringSubmatch(h.Events[event].Name)
		if m == nil {
			continue
		}
		groups := map[string]string{}
		for i, name := range pattern.SubexpNames() {
			groups[name] = m[i]
		}
		spec := stepFromGroups(verbName, groups)
		if e, _, ok := activationEvent(h, step{spec, event}); ok && spec.Verb == "" {
			spec.Verb, _ = e.Fault()
		}
		return spec
	}
	return engine.StepSpec{}
}

// stepFromGroups builds a step with the verb name from the named groups that its sentence matched.
func stepFromGroups(name string, groups map[string]string) engine.StepSpec {
	list := func(key string) []string { return strings.Split(groups[key], ", ") }
	number := func(key string) int { n, _ := strconv.Atoi(groups[key]); return n }
	d, _ := time.ParseDuration(groups["for"]) // 0 if the step has none
	s := engine.StepSpec{Verb: name, Label: groups["label"], Of: groups["of"], For: faults.Duration(d)}
	s.Target.Stream = groups["stream"]
	switch role, of, _ := strings.Cut(groups["on"], " of "); {
	case role == "the nodes": // "the nodes of LABEL": those of an earlier step, which Of names
		s.Of = of
	case role == "leader" || role == "follower":
		_, s.Target.Stream, _ = strings.Cut(of, "/") // "" for the meta group
		s.Target.Role = faults.Role(role)
	case groups["nodes"] != "":
		for _, n := range list("nodes") {
			s.Target.Nodes = append(s.Target.Nodes, cluster.NodeID(n))
		}
	}
	switch name {
	case verb.WaitOps:
		return s.WithArgs(verb.Count{Count: number("count")})
	case verb.Scale:
		return s.WithArgs(verb.Scaling{From: number("from"), To: number("to")})
	case verb.Lead:
		// Old sentences call the stream ORDERS "the orders".
		groups["streams"] = strings.Replace(groups["streams"], "the orders", "ORDERS", 1)
		return s.WithArgs(verb.Streams{Streams: list("streams")})
	case verb.StartClients:
		return s.WithArgs(clientsOf(list("clients")))
	}
	return s
}

// clientsOf converts the client list of a "start clients" sentence.
func clientsOf(names []string) (c verb.Clients) {
	for _, name := range names {
		if stream, ok := strings.CutPrefix(name, "publishers to "); ok {
			c.Publishers = append(c.Publishers, stream)
		} else if name != "descriptions of streams" { // workload.Described, which only inspects streams
			c.Others = append(c.Others, name)
		}
	}
	return c
}
