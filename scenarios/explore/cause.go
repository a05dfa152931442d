package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/explore/leak"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// A symptom is one way in which a claim has failed.
type symptom struct {
	detail   string // as it was seen
	cause    string // for people, without what differs between two runs that show the same bug
	identity Identity
	count    int     // how often the promise was broken; 0 if the checker does not say
	promise  string  // that is broken
	fix      string  // that usually mends an application
	at       int64   // in the history; 0 for its end
	ops      []int64 // that a violation names

	harm check.Harm // 0 if the code of the failure tells it

	// [Result.fail] adds these.
	errors []string // see [Finding.Errors]
	stream string   // the generated one that the detail names; "" for none
	known  string   // the bug whose signature it has

	accepted bool // see [bugs.Accepted]
	loss     bool // see [Finding.Loss]
	// lossInExperiment is set for harm to data in a user's experiment. A baseline may excuse it, but no known bug.
	lossInExperiment bool
}

// toldByWitness are the codes whose reason does not say which object is wrong, or how.
var toldByWitness = []string{check.CodeWrongAnswer, check.CodeRefused,
	check.CodeReplicasDiffer, check.CodeReplicaDamaged, check.CodeReplicaMissing}

// symptoms returns those of a result that is a failure.
func symptoms(res check.Result, logs nodeLogs) []symptom {
	s := symptom{detail: detail(res), cause: withoutRunDetails(res.Reason), promise: res.Promise}
	s.identity.Facts = joinFacts(res.OtherCodes...)
	count, _ := res.Figure(strings.ReplaceAll(res.Code, "-", "_"))
	s.count = int(count)
	if len(res.Witnesses) == 0 {
		return []symptom{s}
	}
	first := res.Witnesses[0]
	about := aboutOf(first)
	s.at = first.At
	switch {
	case res.Code == check.CodeAssertion: // they have nothing to do with each other
		return perWitness(res, "An assertion in the server's code failed: ", withoutRunDetails)
	case res.Code == check.CodeNoAnswer && about.Quote != "", res.Code == check.CodeReplicaReset:
		return perWitness(res, "", withoutRunDetails) // a request that the baseline drops must not hide another
	case res.Code == check.CodeNotConverged && about.Event != nil:
		s = s.stalled(about, logs)
	case about.Event != nil && about.Event.Name == leak.TeardownStepName:
		s.detail = about.Event.Detail
		s.cause = withoutRunDetails(s.detail)
		s.identity = Identity{Quote: s.cause} // a step's error, which names everything that has leaked
		s.promise = "A server gives back what it held for clients and streams that are gone."
	case res.Code == check.CodeOutOfBounds: // a client was not served
		s.detail = noWrites.ReplaceAllString(first.Text,
			"$1 must take writes again after the faults, but accepted too few or none in $2.")
		s.cause, s.identity = withoutRunDetails(first.Text), identityOf(about, withoutRunDetails)
		s = s.with(logs.lastErrors(first.At, nil))
	case res.Code == check.CodeReplicasDiffer && comparesStreams(about):
		return diverged(res)
	case slices.Contains(toldByWitness, res.Code):
		s.cause, s.identity = withoutRunDetails(first.Text), identityOf(about, withoutRunDetails)
	}
	return []symptom{s}
}

func aboutOf(w check.Witness) check.About { return *cmp.Or(w.About, &check.About{}) }

// identityOf returns the identity that a witness gives a failure. general removes the particulars of the run.
func identityOf(about check.About, general func(string) string) Identity {
	return Identity{Facts: joinFacts(about.Facts...), Object: general(about.Object), Quote: general(about.Quote)}
}

// violations returns the symptoms of one broken rule of the model.
func violations(res check.Result) []symptom {
	all := perWitness(res, "", anonymous)
	for i := range all { // the violations of one rule can differ in their harm
		all[i].harm = check.Spec{}.Harm(check.Result{Code: res.Code, Witnesses: res.Witnesses[i : i+1]})
	}
	return all
}

func perWitness(res check.Result, prefix string, general func(string) string) (all []symptom) {
	for _, w := range res.Witnesses {
		all = append(all, symptom{detail: prefix + w.Text, cause: general(w.Text),
			identity: identityOf(aboutOf(w), general), promise: res.Promise, at: w.At, ops: w.Ops})
	}
	return all
}

// with adds to the cause what the nodes have logged. A stall looks the same from outside, whatever
// its cause is.
func (s symptom) with(lines []logLine) symptom {
	var causes []string
	for _, l := range lines {
		causes = append(causes, l.withoutRunDetails())
	}
	if slices.Sort(causes); len(causes) > 0 {
		s.identity.Errors = strings.Join(slices.Compact(causes), errorSeparator)
		s.cause += "; last errors: " + s.identity.Errors
	}
	return s
}

var (
	noWrites      = regexp.MustCompile(`wait for \d+ more writes to (\S+) failed: no \d+ successful .* within (\w+)`)
	inParentheses = regexp.MustCompile(` \([^()]*\)$`)
)

// stalled says what a cluster lacked when the harness gave up on it.
func (s symptom) stalled(about check.About, logs nodeLogs) symptom {
	wait, _ := about.Event.Convergence() // the checker has read it too
	why, complaint := cmp.Or(wait.Why, "-"), about.Quote
	last := logs.lastErrors(about.Event.At, wait.Ready)
	s.cause = withoutRunDetails(inParentheses.ReplaceAllString(why, ""))
	s.identity = Identity{Facts: wait.Unmet, Object: withoutRunDetails(wait.Stream),
		Quote: withoutRunDetails(inParentheses.ReplaceAllString(wait.Exit, ""))}
	if wait.Unmet == string(observe.NodeNotReady) && complaint == "" && len(last) > 0 { // the log names the object
		l := last[max(0, slices.IndexFunc(last, func(l logLine) bool { return unhealthy.MatchString(l.text) }))]
		why += ", and " + l.node + " says: " + l.text
	}
	s.detail = fmt.Sprintf("The cluster must recover, but had not after %d s (%s): %s%s.", int(wait.Seconds),
		about.Event.Name, complaint, why)
	return s.with(last)
}

// comparesStreams reports whether a witness compares two replicas of a stream, and not of a consumer.
func comparesStreams(about check.About) bool {
	return len(about.Replicas) == 2 && about.Replicas[0].Source != history.SourceConsumers
}

// diverged says which replica of each stream lacks what.
func diverged(res check.Result) (all []symptom) {
	figures := func(r history.Replica) *observe.Stream {
		return &observe.Stream{Msgs: r.Msgs, First: r.First, Last: r.Last}
	}
	holds := func(r history.Replica) string {
		return text.Sprintf("%s has %d {message|messages} from %d to %d", r.Node, r.Msgs, r.First, r.Last)
	}
	for _, w := range res.Witnesses {
		about := aboutOf(w)
		s := symptom{detail: w.Text, cause: withoutRunDetails(w.Text), identity: identityOf(about, withoutRunDetails),
			promise: res.Promise, at: w.At}
		if comparesStreams(about) {
			a, b := about.Replicas[0], about.Replicas[1]
			difference := cmp.Or(observe.Difference(cluster.NodeID(a.Node), figures(a), cluster.NodeID(b.Node), figures(b)),
				observe.Unmet{Condition: "other-messages",
					Why: fmt.Sprintf("the replica on %s has other messages than that on %s", a.Node, b.Node)})
			what := a.Target + ": " + difference.Why
			s.detail = fmt.Sprintf("All replicas must store the same, but in %s (%s; %s).", what, holds(a), holds(b))
			s.cause, s.identity.Facts = withoutRunDetails(what), string(difference.Condition)
		}
		all = append(all, s)
	}
	return all
}

var (
	// streamName matches "BUS/S1", "stream S1", "stream BUS/S1", "'BUS > S1" and `"stream":"S1`.
	streamName = regexp.MustCompile(`(\w/|[Ss]tream[ ":]+(?:\w+/)?|'\w+ > )(\w+)`)
	drawnName  = regexp.MustCompile(`\b([A-Z][A-Z_]*)\d+\b`)
)

// withOptions adds to the detail the options of the generated stream that it names first. Which of
// several such streams it was does not count for the cause.
func (s symptom) withOptions(options map[string]string) symptom {
	for _, at := range streamName.FindAllStringSubmatchIndex(s.detail, -1) {
		before, name, after := s.detail[:at[1]], s.detail[at[4]:at[5]], s.detail[at[1]:]
		drawn, ok := options[name]
		switch {
		case !ok:
			continue
		case strings.HasPrefix(after, " ["):
		case strings.HasSuffix(before, "/"+name) && !strings.HasPrefix(after, "/"):
			s.detail = before + " [" + drawn + "]" + after
		default: // the server's own words stay as they are
			s.detail = fmt.Sprintf("%s. The stream is %s [%s].", strings.TrimSuffix(s.detail, "."), name, drawn)
		}
		s.stream, s.cause = name, drawnName.ReplaceAllString(s.cause, "${1}N")
		s.identity = s.identity.withoutDrawnNames()
		break
	}
	return s
}

var (
	bracketed = regexp.MustCompile(` ?\[[^\]]*\]`)
	numbered  = regexp.MustCompile(`[\w.$*>/-]*\d([\wµ.$*>/-]*[\w*>])?`)
	listed    = regexp.MustCompile(`\bN((,| and| or| to)? N\b)+`)
)

// anonymous is [withoutRunDetails] for a violation of the model. Its objects are drawn, so that their names
// and options are particulars too.
func anonymous(text string) string {
	text = numbered.ReplaceAllString(bracketed.ReplaceAllString(text, ""), "N")
	return listed.ReplaceAllString(withoutRunDetails(text), "N")
}

var (
	raftGroup = regexp.MustCompile(`\b([SC])-R\d[FM]-\w+`)
	word      = regexp.MustCompile(`[A-Za-z0-9µ]+`)
	nodeName  = regexp.MustCompile(`^n\d$`)
	// A generated name has 8 characters or more. Without a digit only its capitals tell it from a word.
	usesGenerator = regexp.MustCompile(`^(\w{8}|\w{22})$`)
	capitals      = regexp.MustCompile(`[A-Z]`)
	digits        = regexp.MustCompile(`\d+`)
	figures       = regexp.MustCompile(`-?\bN([.,:/-]+N)*\b`)
	nodeList      = regexp.MustCompile(`NODE((,| and)? ?NODE)+`)
)

// withoutRunDetails removes the particulars of a run from a text: numbers, times, nodes and generated names.
// The names of streams stay.
func withoutRunDetails(text string) string {
	text = word.ReplaceAllStringFunc(raftGroup.ReplaceAllString(text, "$1-GROUP"), generalWord)
	text = nodeList.ReplaceAllString(figures.ReplaceAllString(text, "N"), "NODE")
	return strings.TrimSuffix(strings.Join(strings.Fields(text), " "), ".")
}

func generalWord(w string) string {
	const shortestID, longestName, manyCapitals = 8, 19, 3
	inCapitals := w == strings.ToUpper(w)
	switch {
	case nodeName.MatchString(w):
		return "NODE"
	case w[0] >= '0' && w[0] <= '9':
		return "N"
	case inCapitals && len(w) <= longestName:
		return w
	case inCapitals, len(w) >= shortestID && digits.MatchString(w),
		usesGenerator.MatchString(w) && len(capitals.FindAllString(w, -1)) >= manyCapitals:
		return "N"
	}
	return digits.ReplaceAllString(w, "N")
}
