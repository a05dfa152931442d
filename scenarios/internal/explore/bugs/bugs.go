// Package bugs recognises known bugs of nats-server in the failure of a run.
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
	ID          string      // in the table of known bugs
	Membershipd bool        // the daemon does not avoid it
	Damages     bool        // the stream that a failure names may show the [consequences] too
	Signatures  []Signature // one for each way in which it shows
}

// Facts returns what the bug does, and which releases have it.
func (b Bug) Facts() program.ServerBug { return program.KnownBug(b.ID) }

// A Signature tells one bug from others with the same symptom. All its parts are regular
// expressions, and each must match a line of the same part of a [Failure].
type Signature struct {
	Name     string   `yaml:"name"` // must match the whole name
	Text     []string `yaml:"text"`
	Errors   []string `yaml:"errors"`
	Steps    []string `yaml:"steps"`
	Features []string `yaml:"features"`
	// Logs must each match the whole log of a node. The word STREAM stands for that of the failure.
	Logs []string `yaml:"logs"`
	// InTurn must match steps in this order, all on one node that the text names.
	InTurn []string `yaml:"in_turn"`
}

// A Failure is what a run shows of a bug.
type Failure struct {
	Name     string   // "CLAIM-CODE"
	Text     string   // what happened
	Errors   []string // the nodes' last warnings and errors
	Steps    []string // faults and operator actions, with their parameters and nodes
	Features []string // workloads, their features, and the stage
	Stream   string   // that the text names; "" for any
	Logs     []string // of the nodes; a stored finding has none
}

// Matches reports whether a failure has the signature. A malformed pattern matches nothing.
func (s Signature) Matches(f Failure) bool {
	var logs []string
	for _, p := range s.Logs {
		logs = append(logs, strings.ReplaceAll(p, "STREAM", cmp.Or(regexp.QuoteMeta(f.Stream), `[\w-]+`)))
	}
	sameFailure := allMatch([]string{"^(" + s.Name + ")$"}, f.Name) && allMatch(s.Text, f.Text) &&
		allMatch(s.Errors, f.Errors...)
	if !sameFailure {
		return false
	}
	sameRun := allMatch(s.Steps, f.Steps...) && allMatch(s.Features, f.Features...) && allMatch(logs, f.Logs...)
	return sameRun && (len(s.InTurn) == 0 || s.inTurn(f))
}

var nodeName = regexp.MustCompile(`\bn\d+\b`)

func (s Signature) inTurn(f Failure) bool {
	steps := strings.Join(slices.Sorted(slices.Values(f.Steps)), "\n") // each begins with its time
	return slices.ContainsFunc(nodeName.FindAllString(f.Text, -1), func(node string) bool {
		on := `).* on .*\b` + node + `\b`
		return allMatch([]string{"(" + strings.Join(s.InTurn, on+`(?s:.*)(`) + on}, steps)
	})
}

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
	for _, p := range slices.Concat([]string{s.Name}, s.Text, s.Errors, s.Steps, s.Features, s.Logs, s.InTurn) {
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

// In reports whether a build has the bug: "membershipd", or "nats-server@v2.15.3". A version such
// as v2.15.4-dev lies between two releases.
func (b Bug) In(build string) bool {
	_, version, ok := strings.Cut(build, "@")
	if !ok {
		return b.Membershipd && build != ""
	}
	return b.Facts().Affects(version)
}

// Recognise returns the ID of the known bug of a build that a failure shows, or "".
func Recognise(build string, f Failure) string {
	for _, b := range Known() {
		if b.In(build) && AnyMatches(b.Signatures, f) {
			return b.ID
		}
	}
	return ""
}

// Entails reports whether the known bug with an ID explains another failure of the stream that it has hit.
func Entails(id, name string) bool {
	return slices.ContainsFunc(Known(), func(b Bug) bool { return b.ID == id && b.Damages }) &&
		Signature{Name: consequences + `|assertions-hold-.*|.*-hung-at-stop`}.Matches(Failure{Name: name})
}
