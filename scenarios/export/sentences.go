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

// sentences are how the releases up to a09a63c have recorded steps. The list is closed: later
// bundles have steps as data. The verb of a fault is in the record of its probes.
var sentences = [][2]string{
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

// fromSentence returns the step that an event of an old bundle names. Its verb is "" if it is
// unknown.
func fromSentence(h *history.History, event int) engine.StepSpec {
	for _, sentence := range sentences {
		pattern := regexp.MustCompile("^" + sentence[1] + "$")
		m := pattern.FindStringSubmatch(h.Events[event].Name)
		if m == nil {
			continue
		}
		words := map[string]string{}
		for i, name := range pattern.SubexpNames() {
			words[name] = m[i]
		}
		spec := fromWords(sentence[0], words)
		if e, _, ok := inForce(h, step{spec, event}); ok && spec.Verb == "" {
			spec.Verb, _ = e.Fault()
		}
		return spec
	}
	return engine.StepSpec{}
}

func fromWords(name string, words map[string]string) engine.StepSpec {
	list := func(key string) []string { return strings.Split(words[key], ", ") }
	number := func(key string) int { n, _ := strconv.Atoi(words[key]); return n }
	d, _ := time.ParseDuration(words["for"]) // 0 if the step has none
	s := engine.StepSpec{Verb: name, Label: words["label"], Of: words["of"], For: faults.Duration(d)}
	s.Target.Stream = words["stream"]
	switch role, of, _ := strings.Cut(words["on"], " of "); {
	case role == "the nodes":
		s.Of = of
	case role == "leader" || role == "follower":
		_, s.Target.Stream, _ = strings.Cut(of, "/") // "" for the meta group
		s.Target.Role = faults.Role(role)
	case words["nodes"] != "":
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
		words["streams"] = strings.Replace(words["streams"], "the orders", "ORDERS", 1)
		return s.WithArgs(verb.Streams{Streams: list("streams")})
	case verb.StartClients:
		return s.WithArgs(clientsOf(list("clients")))
	}
	return s
}

func clientsOf(names []string) (c verb.Clients) {
	for _, name := range names {
		if stream, ok := strings.CutPrefix(name, "publishers to "); ok {
			c.Publishers = append(c.Publishers, stream)
		} else if name != "descriptions of streams" {
			c.Others = append(c.Others, name)
		}
	}
	return c
}
