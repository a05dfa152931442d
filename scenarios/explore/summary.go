package explore

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
)

// SummaryFile is beside the findings of an exploration.
const SummaryFile = "exploration.json"

// A Summary says what an exploration has done.
type Summary struct {
	Target
	Digest string `json:"digest"` // of the build
	Seed   uint64 `json:"seed"`
	Shard  int    `json:"shard"` // from 1
	Shards int    `json:"shards"`

	Version string `json:"version,omitempty"` // of the build
	// Interrupted means that the search, or one of its shards, was stopped before its limit of time or runs.
	Interrupted bool `json:"interrupted,omitempty"`

	Runs     int    `json:"runs"`
	Clusters int    `json:"clusters,omitempty"` // that were formed for them
	Virtual  Offset `json:"virtual"`            // that all runs together lasted
	Elapsed  Offset `json:"elapsed"`
	// Failed counts the failing runs by [Failure.Name].
	Failed map[string]int `json:"failed"`
	// Causes has one element for each finding, in the order in which they were found.
	Causes []Cause `json:"causes,omitempty"`
	// Known has the findings that show known bugs. Causes and Failed leave them out.
	Known []Cause `json:"known,omitempty"`
	// Against is the baseline. Aside has the failures that were not shown to be new; Causes and Failed leave them out.
	Against string  `json:"against,omitempty"`
	Aside   []Cause `json:"aside,omitempty"`
	// Inconclusive counts the runs without a finding that have too little evidence for some claim.
	Inconclusive int `json:"inconclusive"`
	// NotJudged counts these by claim and reason.
	NotJudged map[string]int `json:"not_judged"`
	// NotTried lists the faults, workloads, topologies, settings and features that no run had.
	NotTried []string `json:"not_tried,omitempty"`
	// NotTaken counts the steps that the cluster refused, or whose effect no probe saw, by their verb.
	NotTaken map[string]int `json:"not_taken,omitempty"`
	// Notes name what was left out of an experiment, and what no claim examines.
	Notes []string `json:"notes,omitempty"`
	// Checkups compares 'chaos check' with the claims.
	Checkups Checkups `json:"checkups,omitzero"`

	Functions int      `json:"functions"` // of the server
	Unreached []string `json:"unreached"` // functions that no run has called
}

// A Cause is one finding, with how often it was repeated.
type Cause struct {
	Name     string    `json:"name"`  // see [Failure.Name]
	Text     string    `json:"cause"` // see [Result.Cause]
	Runs     int       `json:"runs"`
	Identity *Identity `json:"identity,omitempty"` // see [Finding.Identity]
	File     string    `json:"file,omitempty"`     // in the folder of the summary; "" means [FindingFile]
	Bug      string    `json:"bug,omitempty"`      // see [Result.Known]

	Baseline string `json:"baseline,omitempty"` // see [Finding.Baseline]; "" in [Summary.Causes]
	// Examples are the files of [Options.Example] and [Summary.JoinScripts], with spaces between them: callers
	// compare causes with ==.
	Examples string `json:"examples,omitempty"`
}

// Findings is the number of causes that are no known bugs.
func (s Summary) Findings() int { return max(len(s.Causes), len(s.Failed)) }

// Count adds a run, and returns those of its failures whose cause is new.
func (s *Summary) Count(r Result) (found []Failure) {
	if s.Failed == nil {
		s.Failed, s.NotJudged = map[string]int{}, map[string]int{}
	}
	s.Runs++
	s.Checkups = s.Checkups.plus(r.checkups)
	had := tried(s.countSteps(r), r.Run.Workloads)
	s.NotTried = slices.DeleteFunc(slices.Clone(s.NotTried), func(x string) bool { return slices.Contains(had, x) })
	s.addNotes(r.notes())
	counted := map[string]bool{}
	for _, f := range r.Failed {
		c := Cause{Name: f.Name(), Text: r.Cause(f), Identity: new(r.symptoms[f].identity), Runs: 1, Bug: r.Known(f),
			Baseline: setAsideVerdict(r.compared[f].verdict, r.symptoms[f].loss)}
		if c.Bug == "" && c.Baseline == "" && !counted[f.Name()] {
			counted[f.Name()] = true
			s.Failed[f.Name()]++
		}
		if s.addCause(c) {
			found = append(found, f)
		}
	}
	if len(counted) == 0 && len(r.Open) > 0 {
		s.Inconclusive++
		for _, why := range r.Open {
			s.NotJudged[why]++
		}
	}
	return found
}

// notes are what a run adds to those of the totals.
func (r Result) notes() (notes []string) {
	unexamined := "not checked: "
	if slices.ContainsFunc(r.Claims, isAppClaim) { // what traffic shows depends on the faults of the run
		unexamined = "not checked in one run or more: "
	}
	for _, what := range r.notExamined {
		notes = append(notes, unexamined+what)
	}
	return append(notes, r.warnings...)
}

// countSteps counts the steps that were not taken, and returns the verbs of the others.
func (s *Summary) countSteps(r Result) (taken []string) {
	steps := r.Run.Steps
	if r.Run.script != nil {
		steps = r.Run.script.Faults()
	}
	for _, step := range steps {
		taken = append(taken, step.Verb)
	}
	for _, verb := range r.notTaken {
		s.countNotTaken(verb, 1)
		if i := slices.Index(taken, verb); i >= 0 {
			taken = slices.Delete(taken, i, i+1)
		}
	}
	return taken
}

func (s *Summary) countNotTaken(verb string, n int) {
	if s.NotTaken == nil {
		s.NotTaken = map[string]int{}
	}
	s.NotTaken[verb] += n
}

// tried names faults and workloads as [Summary.NotTried] does.
func tried(verbs, workloads []string) (names []string) {
	for _, verb := range verbs {
		names = append(names, "fault "+verb)
	}
	for _, w := range workloads {
		names = append(names, "workload "+w)
	}
	return names
}

func (s *Summary) addNotes(notes []string) {
	for _, note := range notes {
		// A run repeats the notes on the configuration, in sentences of its own.
		if !slices.ContainsFunc(s.Notes, func(have string) bool {
			have, _, _ = strings.Cut(have, exampleSeparator)
			return strings.Contains(note, have)
		}) {
			s.Notes = append(s.Notes, note)
		}
	}
}

// addCause reports whether the cause is new.
func (s *Summary) addCause(c Cause) bool {
	switch have := s.cause(c); {
	case have != nil:
		have.Runs += c.Runs
		return false
	case c.Bug != "":
		s.Known = append(s.Known, c)
	case c.Baseline != "":
		s.Aside = append(s.Aside, c)
	default:
		s.Causes = append(s.Causes, c)
	}
	return true
}

// Saved notes the file of a finding that the summary has counted, or that of an [Options.Example].
func (s Summary) Saved(f Finding, file string) {
	name := filepath.Base(file)
	c := s.cause(f.cause())
	switch {
	case c == nil:
	case f.example:
		c.Examples = strings.TrimSpace(c.Examples + " " + name)
	default:
		c.File = name
	}
}

func (s Summary) cause(like Cause) *Cause {
	for _, list := range [][]Cause{s.Causes, s.Known, s.Aside} {
		for i, c := range list {
			if c.key() == like.key() {
				return &list[i]
			}
		}
	}
	return nil
}

// String is one line.
func (s Summary) String() string {
	elapsed := time.Duration(s.Elapsed)
	line := fmt.Sprintf("%7v  %s (%.0f a minute), %.1f virtual hours, %d of %d functions reached, %s",
		elapsed.Round(time.Second), english.Plural(s.Runs, "run", ""), float64(s.Runs)/max(elapsed, 1).Minutes(),
		time.Duration(s.Virtual).Hours(), s.Functions-len(s.Unreached), s.Functions,
		english.Plural(s.Findings(), "finding", ""))
	if len(s.Known) > 0 {
		line += fmt.Sprintf(" and %d of known bugs", len(s.Known))
	}
	if len(s.Aside) > 0 {
		line += fmt.Sprintf(", %d not counted after comparison with the baseline", len(s.Aside))
	}
	if s.Inconclusive > 0 {
		line += fmt.Sprintf(", %s inconclusive", english.Plural(s.Inconclusive, "run", ""))
	}
	return line
}

// Write saves the summary in a folder.
func (s Summary) Write(dir string) error { return writeJSON(filepath.Join(dir, SummaryFile), s) }

// read loads the summary in a folder. Earlier releases stored no identities, so those come from the findings.
func (s *Summary) read(dir string) error {
	if err := readJSON(filepath.Join(dir, SummaryFile), s); err != nil {
		return err
	}
	for _, list := range [][]Cause{s.Causes, s.Known, s.Aside} {
		for i, c := range list {
			if c.Identity != nil {
				continue
			}
			f, err := ReadFinding(c.path(dir))
			if err != nil {
				return err
			}
			list[i].Identity = f.Identity
		}
	}
	return nil
}

// Merge joins the folders of all shards of an exploration. Of the findings with the same cause it
// returns the one with the fewest faults.
func Merge(dirs []string) (Summary, []Finding, error) {
	shards, err := readShards(dirs)
	if err != nil {
		return Summary{}, nil, err
	}
	first, smallest := shards[0], map[causeKey]Finding{}
	whole := Summary{Target: first.Target, Digest: first.Digest, Seed: first.Seed, Shard: 1, Shards: 1,
		Failed: map[string]int{}, NotJudged: map[string]int{}, Functions: first.Functions, Against: first.Against,
		Version: first.Version, Unreached: slices.Clone(first.Unreached), NotTried: slices.Clone(first.NotTried)}
	for i, s := range shards {
		whole.add(s)
		for _, file := range s.files(dirs[i]) {
			f, err := ReadFinding(file)
			if err != nil {
				return Summary{}, nil, err
			}
			key := f.cause().key()
			if have, ok := smallest[key]; !ok || len(f.Steps) < len(have.Steps) {
				smallest[key] = f
			}
		}
	}
	found := slices.SortedFunc(maps.Values(smallest), func(a, b Finding) int {
		return strings.Compare(fmt.Sprint(a.cause().key()), fmt.Sprint(b.cause().key()))
	})
	return whole, found, nil
}

// ReadExploration returns the totals and all findings in the folder of an exploration.
func ReadExploration(dir string) (s Summary, found []Finding, err error) {
	if err := s.read(dir); err != nil {
		return s, nil, err
	}
	for _, file := range s.files(dir) {
		f, err := ReadFinding(file)
		if err != nil {
			return s, nil, err
		}
		found = append(found, f)
	}
	return s, found, nil
}

// Files lists the findings that count, in the folder of the summary: one for each cause. Older summaries have no
// causes.
func (s Summary) Files(dir string) (files []string) {
	for _, c := range s.Causes {
		files = append(files, c.path(dir))
	}
	if len(s.Causes) == 0 {
		for _, name := range slices.Sorted(maps.Keys(s.Failed)) {
			files = append(files, FindingFile(dir, name))
		}
	}
	return files
}

// files also lists the examples, and the findings that do not count.
func (s Summary) files(dir string) []string {
	files := s.Files(dir)
	for _, c := range slices.Concat(s.Known, s.Aside) {
		files = append(files, c.path(dir))
	}
	for _, c := range s.Causes {
		for name := range strings.FieldsSeq(c.Examples) {
			files = append(files, filepath.Join(dir, filepath.Base(name)))
		}
	}
	return files
}

// readShards refuses folders that are not exactly the shards of one exploration.
func readShards(dirs []string) ([]Summary, error) {
	if len(dirs) == 0 {
		return nil, errors.New("no shard is given")
	}
	shards, folder := make([]Summary, len(dirs)), map[int]string{}
	for i, dir := range dirs {
		s, first := &shards[i], &shards[0]
		switch err := s.read(dir); {
		case err != nil:
			return nil, err
		case s.Target != first.Target || s.Digest != first.Digest || s.Seed != first.Seed || s.Shards != first.Shards,
			s.Against != first.Against:
			return nil, fmt.Errorf("%s and %s differ in their build, settings, seed or number of shards", dirs[0], dir)
		case folder[s.Shard] != "":
			return nil, fmt.Errorf("%s and %s are both shard %d", folder[s.Shard], dir, s.Shard)
		}
		folder[s.Shard] = dir
	}
	for i := 1; i <= shards[0].Shards; i++ {
		if folder[i] == "" {
			return nil, fmt.Errorf("shard %d of %d is missing", i, shards[0].Shards)
		}
	}
	return shards, nil
}

// add counts a shard that ran at the same time.
func (s *Summary) add(shard Summary) {
	s.Runs, s.Virtual, s.Elapsed = s.Runs+shard.Runs, s.Virtual+shard.Virtual, max(s.Elapsed, shard.Elapsed)
	s.Clusters += shard.Clusters
	s.Interrupted = s.Interrupted || shard.Interrupted
	s.Checkups = s.Checkups.plus(shard.Checkups)
	for name, n := range shard.Failed {
		s.Failed[name] += n
	}
	for _, c := range slices.Concat(shard.Causes, shard.Known, shard.Aside) {
		s.addCause(Cause{Name: c.Name, Text: c.Text, Identity: c.Identity, Runs: c.Runs, Bug: c.Bug,
			Baseline: c.Baseline})
	}
	s.addNotes(shard.Notes)
	s.Inconclusive += shard.Inconclusive
	s.NotTried = intersectNames(s.NotTried, shard.NotTried)
	for why, n := range shard.NotJudged {
		s.NotJudged[why] += n
	}
	for verb, n := range shard.NotTaken {
		s.countNotTaken(verb, n)
	}
	s.Unreached = slices.DeleteFunc(s.Unreached, func(f string) bool { return !slices.Contains(shard.Unreached, f) })
}
