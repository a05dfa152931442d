//go:build !wasip1

package explore

import (
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
)

// A symptom is one way in which a claim has failed.
type symptom struct {
	detail string // as it was seen
	cause  string // without what differs between two runs that show the same bug
}

// toldByWitness are the codes whose reason does not say which object is wrong, or how.
var toldByWitness = []string{check.CodeWrongAnswer, check.CodeRefused,
	check.CodeReplicasDiffer, check.CodeReplicaDamaged, check.CodeReplicaMissing}

// symptoms returns those of a result that is a failure.
func symptoms(res check.Result, logs nodeLogs) []symptom {
	if len(res.Witnesses) == 0 {
		return []symptom{{res.Reason, general(res.Reason)}}
	}
	first := res.Witnesses[0]
	s := symptom{detail(res), general(res.Reason)}
	switch {
	case res.Code == check.CodeAssertion: // they have nothing to do with each other
		all := []symptom{{s.detail, general(first.Text)}}
		for _, w := range res.Witnesses[1:] {
			all = append(all, symptom{res.Reason + " One of them: " + w.Text, general(w.Text)})
		}
		return all
	case res.Code == check.CodeNotConverged:
		why, ready := stall(first.Text)
		s.cause = general(why)
		s = s.with(logs.lastErrors(first.At, ready))
	case res.Code == check.CodeOutOfBounds: // a client was not served
		s.cause = general(first.Text)
		s = s.with(logs.lastErrors(first.At, nil))
	case slices.Contains(toldByWitness, res.Code):
		s.cause = general(first.Text)
	}
	return []symptom{s}
}

// with adds what the nodes have logged. A stall looks the same from outside, whatever its cause is.
func (s symptom) with(lines []logLine) symptom {
	var seen, causes []string
	for _, l := range lines {
		if cause := l.general(); !slices.Contains(causes, cause) {
			seen, causes = append(seen, l.node+": "+l.text), append(causes, cause)
		}
	}
	if len(seen) == 0 {
		return s
	}
	slices.Sort(causes)
	return symptom{strings.TrimSuffix(s.detail, ".") + ". Last errors: " + strings.Join(seen, "; "),
		s.cause + "; last errors: " + strings.Join(causes, "; ")}
}

var (
	notConverged = regexp.MustCompile(`(?s)ready: (.*?); all replicas current: \w+; (.*?)(; buckets: -?\d+)?$`)
	copiesDiffer = regexp.MustCompile(`\((\d+)\.\.(\d+), (\d+) messages against (\d+)\.\.(\d+), (\d+) messages\)`)
)

// stall takes from a witness of [check.Converged] what was missing, and which nodes were ready.
func stall(witness string) (why string, ready []string) {
	m := notConverged.FindStringSubmatch(witness)
	if m == nil {
		return witness, nil
	}
	why, ready = m[2], strings.Split(m[1], ", ")
	if d := copiesDiffer.FindStringSubmatch(why); d != nil {
		what := "in size"
		switch {
		case d[2] != d[5]:
			what = "in their last sequence"
		case d[1] != d[4]:
			what = "in their first sequence"
		case d[3] != d[6]:
			what = "between their first and last sequence"
		}
		why = strings.Replace(why, d[0], what, 1)
	}
	return why, ready
}

var (
	raftGroup = regexp.MustCompile(`\b([SC])-R\d[FM]-\w+`)
	word      = regexp.MustCompile(`[A-Za-z0-9µ]+`)
	nodeName  = regexp.MustCompile(`^n\d$`)
	// A generated name has 8 characters or more. Without a digit only its capitals tell it from a word.
	generated = regexp.MustCompile(`^(\w{8}|\w{22})$`)
	capitals  = regexp.MustCompile(`[A-Z]`)
	digits    = regexp.MustCompile(`\d+`)
	figures   = regexp.MustCompile(`-?\bN([.,:/-]+N)*\b`)
	nodeList  = regexp.MustCompile(`NODE((,| and)? ?NODE)+`)
)

// general removes the particulars of a run from a text: numbers, times, nodes and generated names.
// The names of streams stay.
func general(text string) string {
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
		generated.MatchString(w) && len(capitals.FindAllString(w, -1)) >= manyCapitals:
		return "N"
	}
	return digits.ReplaceAllString(w, "N")
}
