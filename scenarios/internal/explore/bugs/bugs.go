// Package bugs recognises known nats-server bugs in the failed runs of 'chaos explore', so that its search can report
// only what is new.
//
// Each [Bug] has signatures: sets of regular expressions over a [Failure]. A signature that is too broad hides
// new bugs, so it must require more than the symptom, such as a log line or the fault that triggers the bug. A
// matching signature does not excuse data loss on membershipd or in a user's experiment, apart from the exceptions in
// [Accepted].
package bugs

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster/program"
)

// A Bug is a defect that somebody has traced to the server.
type Bug struct {
	ID          string      // key in the table of known bugs; see [Bug.Facts]
	Membershipd bool        // membershipd has the bug too
	Damages     bool        // the bug also explains later failures on the same stream; see [ExplainsFailure]
	Signatures  []Signature // alternatives: one match is enough
}

// Facts returns what the bug does, and which releases have it.
func (b Bug) Facts() program.ServerBug { return program.KnownBug(b.ID) }

// A Signature distinguishes a bug from others with the same symptom. Every string is a regular expression, and
// each must match at least one element of the [Failure] field with the same name.
type Signature struct {
	Name  string   `yaml:"name"`  // must match the whole name
	Facts []string `yaml:"facts"` // each must match a whole fact
	// Text should match what does not depend on the wording of a checker's sentence: names, figures, the options and
	// events in square brackets, and what the sentence quotes from a server or a client. Match wording only to narrow a
	// signature where no fact can.
	Text     []string `yaml:"text"`
	Errors   []string `yaml:"errors"`
	Steps    []string `yaml:"steps"`
	Features []string `yaml:"features"`
	// Logs are each matched against a node's entire log. STREAM in a pattern stands for the failure's stream.
	Logs []string `yaml:"logs"`
	// InTurn must match steps in this order, all on the same node, which the failure's text must name.
	InTurn []string `yaml:"in_turn"`
	// MaxCount is the highest [Failure.Count] that the bug can explain; 0 means any.
	MaxCount int `yaml:"max_count"`
}

// A Failure holds the properties of a failed run that signatures are matched against.
type Failure struct {
	Name     string   // the failed claim's ID and the failure code, as in "converged-not-converged"
	Facts    []string // IDs for the way in which the promise was broken, such as "lacks-old"
	Count    int      // how often it was broken; 0 in a stored finding
	Text     string   // what happened
	Errors   []string // the nodes' last warnings and errors
	Steps    []string // faults and operator actions, with their parameters and nodes
	Features []string // the run's circumstances: cluster size, topology, settings, workloads and their features
	Stream   string   // the stream that Text names; "" matches any
	Logs     []string // the nodes' logs; a stored finding has none
}

// Matches reports whether a failure has the signature. A malformed pattern matches nothing.
func (s Signature) Matches(f Failure) bool {
	var logs []string
	for _, p := range s.Logs {
		logs = append(logs, strings.ReplaceAll(p, "STREAM", cmp.Or(regexp.QuoteMeta(f.Stream), `[\w-]+`)))
	}
	sameFailure := allMatch(whole(s.Name), f.Name) && allMatch(whole(s.Facts...), f.Facts...) &&
		allMatch(s.Text, f.Text) && allMatch(s.Errors, f.Errors...)
	if !sameFailure || s.MaxCount > 0 && f.Count > s.MaxCount {
		return false
	}
	sameRun := allMatch(s.Steps, f.Steps...) && allMatch(s.Features, f.Features...) && allMatch(logs, f.Logs...)
	return sameRun && (len(s.InTurn) == 0 || s.inTurn(f))
}

// whole anchors each pattern at both ends.
func whole(patterns ...string) (anchored []string) {
	for _, p := range patterns {
		anchored = append(anchored, "^("+p+")$")
	}
	return anchored
}

var nodeName = regexp.MustCompile(`\bn\d+\b`)

// inTurn reports whether the steps of f match s.InTurn in order, on one of the nodes that f.Text names.
func (s Signature) inTurn(f Failure) bool {
	steps := strings.Join(slices.Sorted(slices.Values(f.Steps)), "\n") // each begins with its time or position
	return slices.ContainsFunc(nodeName.FindAllString(f.Text, -1), func(node string) bool {
		// For InTurn {A, B} and node n1, the pattern is in effect "(A).* on .*n1", any lines, "(B).* on .*n1".
		on := `).* on .*\b` + node + `\b`
		return allMatch([]string{"(" + strings.Join(s.InTurn, on+`(?s:.*)(`) + on}, steps)
	})
}

// allMatch reports whether every pattern matches at least one of the lines.
func allMatch(patterns []string, lines ...string) bool {
	for _, p := range patterns {
		if re, err := regexp.Compile(p); err != nil || !slices.ContainsFunc(lines, re.MatchString) {
			return false
		}
	}
	return true
}

// Check returns an error for a malformed pattern.
func (s Signature) Check() error {
	for _, p := range slices.Concat([]string{s.Name}, s.Facts, s.Text, s.Errors, s.Steps, s.Features, s.Logs, s.InTurn) {
		if _, err := regexp.Compile(p); err != nil {
			return err
		}
	}
	return nil
}

// AnyMatches reports whether a failure has one of the signatures.
func AnyMatches(all []Signature, f Failure) bool {
	return slices.ContainsFunc(all, func(s Signature) bool { return s.Matches(f) })
}

// AffectsBuild reports whether a build has the bug: "membershipd", or "nats-server@v2.15.3". A version such
// as v2.15.4-dev lies between two releases.
func (b Bug) AffectsBuild(build string) bool {
	_, version, ok := strings.Cut(build, "@")
	if !ok {
		return b.Membershipd && build != ""
	}
	return b.Facts().Affects(version)
}

// Recognise returns the ID of the first known bug of build that matches f, or "".
func Recognise(build string, f Failure) string {
	for _, b := range Known() {
		if b.AffectsBuild(build) && AnyMatches(b.Signatures, f) {
			return b.ID
		}
	}
	return ""
}

// ExplainsFailure reports whether the known bug id also explains a failure with the given [Failure.Name] on a stream
// that the bug has damaged. Such failures are the [followOnFailures] of a stuck or diverged replica, failed assertions
// in the server, and a server that hangs when it is stopped. Data loss is never among them.
func ExplainsFailure(id, name string) bool {
	return slices.ContainsFunc(Known(), func(b Bug) bool { return b.ID == id && b.Damages }) &&
		Signature{Name: followOnFailures + `|assertions-hold-.*|.*-hung-at-stop`}.Matches(Failure{Name: name})
}
